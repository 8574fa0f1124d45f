// Package scope ranks damage. It is apart from package damage, so that pure code can use it.
package scope

import "slices"

// Scope is what damage affects. A greater one is worse.
type Scope int

const (
	None Scope = iota
	// Templates: only the databases that CREATE DATABASE copies. They hold nobody's data.
	Templates
	// Applications: only applications' databases are known to be affected.
	Applications
	// Files: some of PostgreSQL's or kineshim's own data can't be read. Requests that need it fail,
	// but none gets a wrong response.
	Files
	// Keys: an engine that started on this copy would serve wrong keys, leases or users.
	Keys
)

// names are stored, and sent to the other node.
var names = []string{"", "templates", "applications", "files", "keys"}

func (s Scope) String() string { return names[s] }

// Parse returns the scope of known damage. Older versions name none, and newer ones may have
// others: those count as Files.
func Parse(name string) Scope {
	if i := slices.Index(names, name); i > 0 {
		return Scope(i)
	}
	return Files
}

// MarshalText implements encoding.TextMarshaler.
func (s Scope) MarshalText() ([]byte, error) { return []byte(s.String()), nil }

// UnmarshalText implements encoding.TextUnmarshaler with Parse.
func (s *Scope) UnmarshalText(name []byte) error {
	*s = Parse(string(name))
	return nil
}
