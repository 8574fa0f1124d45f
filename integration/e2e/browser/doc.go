// Package browser tests the status page in a real Chromium, while a real cluster fails over.
package browser
