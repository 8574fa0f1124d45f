// Package watchcheck checks what watches received against etcd's guarantees: events are ordered,
// unique, reliable, atomic, resumable and bookmarkable
// (https://etcd.io/docs/v3.6/learning/api_guarantees/#watch-apis), and contain the requested
// previous values.
//
// Only Stream does I/O and reads a clock; Check is pure.
package watchcheck

import "time"

// Change is an event as a watch shows it.
type Change struct {
	Event
	// Prev is the state before the event, if the event contains it.
	Prev KV
}

// Item is something that happened to a watch.
type Item struct {
	// Resumed is the revision from which the watch was resumed after its server process had been
	// killed. Nothing else is set then, except for State if the events in between were compacted.
	Resumed int64
	// State is the state of all keys before the revision Resumed.
	State map[string]KV
	// Revision is the one in the response's header. Without events, it is a bookmark.
	Revision int64
	Events   []*Change
	// At is the time of arrival.
	At time.Time
	// Fragment: the next response continues this one.
	Fragment bool
}

// Watch is a watch with all that it received.
type Watch struct {
	Name string
	// From is the first revision requested.
	From int64
	// Wants reports which keys are watched.
	Wants                             func(key string) bool
	NoPut, NoDelete, PrevKV, Fragment bool
	// AnyPrev: previous values aren't compared.
	AnyPrev bool
	Items   []Item
	// Broken are closures of the watch that no killed process explains.
	Broken []string
	// Compacted: the server had a reason to cancel the watch as compacted. It owes no later events.
	Compacted bool
}

// expects returns the events that the watch must show.
func (w *Watch) expects(events []Event) []Event {
	var out []Event
	for _, e := range events {
		if e.Revision < w.From || !w.Wants(e.Key) || w.NoPut && !e.Deletes() || w.NoDelete && e.Deletes() {
			continue
		}
		out = append(out, e)
	}
	return out
}

// Events returns everything that the watch received.
func (w *Watch) Events() []Event {
	var out []Event
	for _, item := range w.Items {
		for _, e := range item.Events {
			out = append(out, e.Event)
		}
	}
	return out
}
