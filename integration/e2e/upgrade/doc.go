// Package upgrade tests clusters of released versions: members change to this version and back, one
// at a time, under load.
//
// The releases are built from this repository's history.
package upgrade
