package watchcheck

import (
	"fmt"
	"maps"
	"slices"
	"sort"
)

// Event is a change of one key.
type Event struct {
	Revision int64  `json:"revision"`
	Key      string `json:"key"`
	// KV is the state after the change: absent, for a deletion.
	KV KV `json:"kv,omitzero"`
}

// Deletes reports whether the event is a deletion.
func (e Event) Deletes() bool { return !e.KV.Exists() }

func (e Event) String() string {
	if e.Deletes() {
		return fmt.Sprintf("%d: %s deleted", e.Revision, e.Key)
	}
	return fmt.Sprintf("%d: %s = %s (created %d, version %d)", e.Revision, e.Key, e.KV.Value, e.KV.Create, e.KV.Version)
}

// Timeline is the store's own history of all keys of a run, from before their first change.
type Timeline struct {
	Events []Event
	byKey  map[string][]Event
}

// NewTimeline takes the events in the order of their revisions.
func NewTimeline(events []Event) *Timeline {
	t := &Timeline{byKey: map[string][]Event{}}
	for _, e := range events {
		t.Add(e)
	}
	return t
}

// Add adds an event that comes after all others.
func (t *Timeline) Add(e Event) {
	t.Events = append(t.Events, e)
	t.byKey[e.Key] = append(t.byKey[e.Key], e)
}

// Last returns the revision of the last event; 0 if there is none.
func (t *Timeline) Last() int64 {
	if len(t.Events) == 0 {
		return 0
	}
	return t.Events[len(t.Events)-1].Revision
}

// State returns a key's state as of a revision.
func (t *Timeline) State(key string, revision int64) KV {
	events := t.byKey[key]
	n := sort.Search(len(events), func(i int) bool { return events[i].Revision > revision })
	if n == 0 {
		return KV{}
	}
	return events[n-1].KV
}

// At returns the key's event at exactly that revision.
func (t *Timeline) At(key string, revision int64) (Event, bool) {
	events := t.byKey[key]
	n := sort.Search(len(events), func(i int) bool { return events[i].Revision >= revision })
	if n < len(events) && events[n].Revision == revision {
		return events[n], true
	}
	return Event{}, false
}

// Of returns the events of a key.
func (t *Timeline) Of(key string) []Event { return t.byKey[key] }

// Keys returns all keys that ever changed, sorted.
func (t *Timeline) Keys() []string {
	return slices.Sorted(maps.Keys(t.byKey))
}

// KV is the state of a key. The zero KV is that of an absent key.
type KV struct {
	Value                string
	Create, Mod, Version int64
}

// Exists reports whether the key exists.
func (kv KV) Exists() bool { return kv.Mod != 0 }

// Next returns the state after a put.
func (kv KV) Next(value string, revision int64) KV {
	if !kv.Exists() {
		kv.Create = revision
	}
	return KV{Value: value, Create: kv.Create, Mod: revision, Version: kv.Version + 1}
}

func (kv KV) String() string {
	if !kv.Exists() {
		return "absent"
	}
	return fmt.Sprintf("%s@%d (created %d, version %d)", kv.Value, kv.Mod, kv.Create, kv.Version)
}

// Rule names the kind of violation.
type Rule string

// Violation is a violated guarantee.
type Violation struct {
	Rule    Rule
	Of      string // the key or watch; empty where no single one is concerned
	Message string
}

func (v Violation) String() string {
	if v.Of == "" {
		return fmt.Sprintf("%s: %s", v.Rule, v.Message)
	}
	return fmt.Sprintf("%s: %s: %s", v.Rule, v.Of, v.Message)
}
