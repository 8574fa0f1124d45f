// Package upgrade tests clusters of released versions. The previous release's members change to this
// version and back, one at a time, under load. Every release's cluster is upgraded with all members
// stopped, and its snapshots and backups are restored.
//
// The releases are built from this repository's history.
package upgrade
