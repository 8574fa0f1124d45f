package audit

import "kineshim/integration/harness/watchcheck"

// Op is what a request asks for.
type Op string

const (
	// Create is If(mod == 0) Then Put.
	Create Op = "create"
	// Update is If(compare) Then Put.
	Update Op = "update"
	// Delete is If(compare) Then DeleteRange.
	Delete Op = "delete"
	// Put writes one key unconditionally.
	Put Op = "put"
	// PutPair writes the same value to two keys in one transaction.
	PutPair Op = "put-pair"
	// Remove deletes one key unconditionally.
	Remove Op = "remove"
	// Get reads one key.
	Get Op = "get"
	// GetPair reads two keys in one transaction.
	GetPair Op = "get-pair"
	// GetStale reads one key serializably: the result may be stale, but was true once.
	GetStale Op = "get-stale"
	// GetAt reads one key at an older revision.
	GetAt Op = "get-at"
	// List reads every key under a prefix.
	List Op = "list"
)

// Writes reports whether the request may change the store.
func (o Op) Writes() bool { return o.Puts() || o.Deletes() }

// Puts reports whether the request stores a value.
func (o Op) Puts() bool { return o == Create || o == Update || o == Put || o == PutPair }

// Deletes reports whether the request deletes a key.
func (o Op) Deletes() bool { return o == Delete || o == Remove }

// Target is the field that a comparison examines.
type Target string

const (
	Mod     Target = "mod"
	Created Target = "created"
	Version Target = "version"
	Value   Target = "value"
)

// Compare tests a field of a key for equality. The zero Compare always holds.
type Compare struct {
	Target Target
	Number int64  // for all targets but Value
	Nonce  string // for Value: identifies the value
}

// Holds reports whether the comparison holds for a key. As in etcd, an absent key equals no value,
// and its numbers are 0.
func (c Compare) Holds(kv watchcheck.KV) bool {
	switch c.Target {
	case Mod:
		return kv.Mod == c.Number
	case Created:
		return kv.Create == c.Number
	case Version:
		return kv.Version == c.Number
	case Value:
		return kv.Exists() && kv.Value == c.Nonce
	}
	return true
}
