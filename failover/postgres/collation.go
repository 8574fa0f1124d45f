package postgres

import (
	"fmt"

	"github.com/jackc/pgx/v5"
)

// StaleCollation is a sort order that has changed on this machine since indexes were built with it:
// an OS upgrade installed another version of the C library or of ICU. PostgreSQL keeps using such
// indexes, so searches may miss rows, and unique indexes may admit duplicates.
//
// The versions are compared with those on this machine. The other node has the same indexes, but
// may have other libraries.
type StaleCollation struct {
	Database string
	// Name is as in SQL; "": the database's default.
	Name string
	// Made is the version with which the indexes were built, and Here the current one; "": this
	// machine doesn't have the collation.
	Made, Here string
	Indexes    []string
	// OwnerCanFix means that the database's owner has the privileges for Remedy.
	OwnerCanFix bool
}

// PartialSearchError is the error of a search for stale collations that failed only in some databases.
type PartialSearchError struct {
	Databases []string
	Err       error
}

func (e *PartialSearchError) Error() string { return e.Err.Error() }
func (e *PartialSearchError) Unwrap() error { return e.Err }

func (c StaleCollation) String() string {
	name, here := "collation "+c.Name, "has version "+c.Here
	if c.Name == "" {
		name = "the default collation"
	}
	if c.Here == "" {
		here = "does not have it"
	}
	return fmt.Sprintf("%s of database %s: built with version %s, but this machine %s", name, c.Database, c.Made, here)
}

// MaxSingleReindexes is the most indexes that the remedy rebuilds individually; above it, the
// remedy rebuilds the whole database.
const MaxSingleReindexes = 5

// Remedy returns what to run in the database, on the primary, once both nodes have the same
// libraries.
func (c StaleCollation) Remedy() []string {
	database := pgx.Identifier{c.Database}.Sanitize()
	var sql []string
	for _, i := range c.Indexes {
		sql = append(sql, "REINDEX INDEX CONCURRENTLY "+i+";")
	}
	if len(sql) > MaxSingleReindexes {
		sql = []string{"REINDEX DATABASE CONCURRENTLY " + database + ";"}
	}
	if c.Name == "" {
		return append(sql, "ALTER DATABASE "+database+" REFRESH COLLATION VERSION;")
	}
	return append(sql, "ALTER COLLATION "+c.Name+" REFRESH VERSION;")
}
