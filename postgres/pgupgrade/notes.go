package pgupgrade

import (
	"fmt"
	"strings"
)

// maxNamedTables keeps a line short. Synapse has over a hundred tables without a key.
const maxNamedTables = 3

// AcceptBlockedUpdates lets Check and Fill proceed with tables that have no replica identity.
// PostgreSQL replicates their INSERTs, and rejects UPDATE and DELETE while they are published.
func (u *Successor) AcceptBlockedUpdates() { u.acceptsBlockedUpdates = true }

// notes returns what an operator should know, although it doesn't prevent the upgrade.
func (u *Successor) notes(s source) (notes []string) {
	for _, d := range s.databases {
		if len(d.Keyless) > 0 && u.acceptsBlockedUpdates {
			notes = append(notes, d.blockedUpdates())
		}
	}
	return notes
}

// blockedUpdates describes what the upgrade does to a database's tables without a key.
func (d database) blockedUpdates() string {
	tables := strings.Join(d.Keyless[:min(len(d.Keyless), maxNamedTables)], ", ")
	if more := len(d.Keyless) - maxNamedTables; more > 0 {
		tables += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("database %s: during the upgrade, UPDATE and DELETE fail on its tables without a primary key (%s)",
		d.Name, tables)
}
