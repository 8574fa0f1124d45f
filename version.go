// Package kineshim only embeds the file VERSION, which a package in a subdirectory can't do. Use
// internal/version instead.
package kineshim

import _ "embed"

// VersionFile is the content of the file VERSION.
//
//go:embed VERSION
var VersionFile string
