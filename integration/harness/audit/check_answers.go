package audit

import (
	"maps"
	"slices"
	"strings"

	"kineshim/integration/harness/watchcheck"
)

// checkAnswers compares each response with the store's state at the response's revision. This also
// verifies that a read of several keys is a snapshot: all must be as they were at that revision.
func (c *checker) checkAnswers() {
	keys := c.timeline.Keys()
	for i := range c.Entries {
		e := &c.Entries[i]
		if e.Code == malformed {
			c.violate(Malformed, e.Key, "%v", e)
		}
		if !e.answered() {
			continue
		}
		for _, key := range asked(e, keys) {
			states := c.statesFor(e, key)
			fits := func(kv watchcheck.KV) bool { return c.explains(e, key, kv) }
			if len(states) > 0 && !slices.ContainsFunc(states, fits) {
				c.violate(WrongState, key, "it was %v, but: %v", states, e)
			}
		}
	}
}

// asked returns the keys that the response covers. For a list, these are all keys that ever
// existed, and any that it returned although they didn't.
func asked(e *Entry, keys []string) []string {
	if e.Op != List {
		return e.keys()
	}
	from, _ := slices.BinarySearch(keys, e.Key)
	out := slices.Collect(maps.Keys(e.Seen))
	for _, key := range keys[from:] {
		if !strings.HasPrefix(key, e.Key) {
			break
		}
		if _, seen := e.Seen[key]; !seen {
			out = append(out, key)
		}
	}
	return out
}

// statesFor returns the states of a key that the response may reflect: the one at its revision,
// before a write took effect. None means that no watch has shown it.
func (c *checker) statesFor(e *Entry, key string) []watchcheck.KV {
	at := e.Revision
	switch {
	case e.changed():
		at--
	case e.At != 0:
		at = e.At
	case c.Kine:
		return c.statesDuring(e, key)
	}
	if c.isUnseen(at) {
		return nil
	}
	return []watchcheck.KV{c.timeline.State(key, at)}
}

// explains reports whether the response is correct for a key in that state.
func (c *checker) explains(e *Entry, key string, kv watchcheck.KV) bool {
	if e.looked() {
		seen := e.Seen[key]
		if c.Kine && e.showsTombstone() {
			seen = watchcheck.KV{}
		}
		if !c.same(seen, kv) {
			return false
		}
	}
	switch {
	case !e.Op.Writes():
		return true
	case e.Op.Deletes() && e.Outcome == Acknowledged && e.Deleted == 0:
		return !kv.Exists() && (c.Kine || e.Compare.Holds(kv))
	case e.Op.Deletes() && e.Outcome == Acknowledged && !kv.Exists():
		return false
	}
	return e.Compare.Holds(kv) == (e.Outcome == Acknowledged)
}

// statesDuring returns the states that a key had while a request was in flight.
func (c *checker) statesDuring(e *Entry, key string) []watchcheck.KV {
	if c.begun == nil {
		c.begun = c.beginnings()
	}
	from, through := c.knownBefore(e.Start).revision, lastBefore(c.begun, e.End+1).revision
	states := []watchcheck.KV{c.timeline.State(key, from)}
	for _, event := range c.timeline.Of(key) {
		if event.Revision > from && event.Revision <= through {
			states = append(states, event.KV)
		}
	}
	return states
}
