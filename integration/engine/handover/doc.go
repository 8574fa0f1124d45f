// Package handover checks the data while kine and the native engine take over the table from one
// another: by adoption, after a clean stop, and after a crash. It has only tests, on real
// PostgreSQL, with plain kine from its public packages.
package handover
