package audit

import (
	"cmp"
	"maps"
	"slices"
	"sort"

	"kineshim/integration/harness/watchcheck"
)

// merge returns all events that any watch received, in revision order.
func merge(watches []*watchcheck.Watch) []watchcheck.Event {
	var out []watchcheck.Event
	known := map[watchcheck.Event]bool{}
	for _, w := range watches {
		for _, e := range w.Events() {
			if !known[e] {
				known[e] = true
				out = append(out, e)
			}
		}
	}
	slices.SortStableFunc(out, func(a, b watchcheck.Event) int { return cmp.Compare(a.Revision, b.Revision) })
	return out
}

// checkTimeline checks that the events are a possible history of a store.
func (c *checker) checkTimeline() {
	for _, key := range c.timeline.Keys() {
		before := watchcheck.KV{}
		last := int64(0)
		for _, e := range c.timeline.Of(key) {
			switch {
			case e.Revision == last:
				c.violate(BrokenHistory, key, "two events at revision %d", last)
			case c.isUnseen(e.Revision): // an event in between may be missing
			case e.Deletes() && !before.Exists():
				c.violate(BrokenHistory, key, "event %v of an absent key", e)
			case !e.Deletes() && !c.same(e.KV, before.Next(e.KV.Value, e.Revision)):
				c.violate(BrokenHistory, key, "event %v does not follow %v", e, before)
			}
			before, last = e.KV, e.Revision
		}
	}
}

// same compares two states. kine's have no versions.
func (c *checker) same(a, b watchcheck.KV) bool {
	if c.Kine {
		return a.Mod == b.Mod && a.Value == b.Value
	}
	return a == b
}

// span is a range of revisions that excludes its start and includes its end.
type span struct{ after, through int64 }

func (c *checker) isUnseen(revision int64) bool {
	return slices.ContainsFunc(c.unseen, func(s span) bool { return revision > s.after && revision <= s.through })
}

// bridgeJumps adds the events before each revision jump that no watch received: the last writes
// before the old primary died.
func (c *checker) bridgeJumps() {
	var jumps []watchcheck.Item
	for _, w := range c.Watches {
		for _, item := range w.Items {
			if item.State != nil {
				jumps = append(jumps, item)
			}
		}
	}
	// A watch may have missed a jump. Out of order, a write would be added before both.
	slices.SortStableFunc(jumps, func(a, b watchcheck.Item) int { return cmp.Compare(a.Resumed, b.Resumed) })
	for _, jump := range jumps {
		c.bridge(jump.Resumed-1, jump.State)
	}
}

// bridge adds the events that lead to the state at a revision. The acknowledgements show some of
// them, the state reveals the others.
func (c *checker) bridge(through int64, state map[string]watchcheck.KV) {
	events := c.timeline.Events
	after := sort.Search(len(events), func(i int) bool { return events[i].Revision > through })
	t := watchcheck.NewTimeline(events[:after])
	gap := span{t.Last(), through}
	for _, e := range c.changes(gap) {
		for _, key := range e.keys() {
			event := watchcheck.Event{Revision: e.Revision, Key: key}
			if e.Op.Puts() {
				event.KV = t.State(key, through).Next(e.Nonce, e.Revision)
			}
			t.Add(event)
		}
	}
	keys := maps.Clone(state)
	for _, key := range t.Keys() {
		keys[key] = state[key]
	}
	for key, kv := range keys {
		events := t.Of(key)
		switch {
		case c.same(kv, t.State(key, through)):
		case kv.Exists() && len(events) > 0 && kv.Mod <= events[len(events)-1].Revision:
			c.violate(LostWrite, key, "at revision %d it is %v again, after %v", through, kv, events[len(events)-1])
		default:
			t.Add(watchcheck.Event{Revision: through, Key: key, KV: kv})
		}
	}
	for _, e := range events[after:] {
		t.Add(e)
	}
	c.timeline, c.unseen = t, append(c.unseen, gap)
}

// changes returns the acknowledged writes with revisions in the span, in their order.
func (c *checker) changes(in span) []*Entry {
	var out []*Entry
	for i := range c.Entries {
		if e := &c.Entries[i]; e.changed() && e.Revision > in.after && e.Revision <= in.through {
			out = append(out, e)
		}
	}
	slices.SortFunc(out, func(a, b *Entry) int { return cmp.Compare(a.Revision, b.Revision) })
	return out
}
