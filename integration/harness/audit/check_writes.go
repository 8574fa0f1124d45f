package audit

import "kineshim/integration/harness/watchcheck"

// checkWrites compares the write requests with the history: each acknowledged one produced exactly
// its event, and each value comes from a request that may have been applied.
func (c *checker) checkWrites() {
	byRevision := map[int64]*Entry{}
	writers := map[written]bool{}
	for i := range c.Entries {
		e := &c.Entries[i]
		if e.Op.Puts() {
			c.checkPut(e)
			for _, key := range e.keys() {
				writers[written{key, e.Nonce}] = true
			}
		}
		if !e.changed() {
			continue
		}
		if other := byRevision[e.Revision]; other != nil {
			c.violate(ReusedRevision, "", "revision %d was written by two requests:\n\t%v\n\t%v", e.Revision, other, e)
		}
		byRevision[e.Revision] = e
		if event, ok := c.timeline.At(e.Key, e.Revision); e.Op.Deletes() && (!ok || !event.Deletes()) {
			c.violate(LostWrite, e.Key, "no deletion at its revision: %v", e)
		}
	}
	for _, event := range c.timeline.Events {
		if !event.Deletes() && !writers[written{event.Key, event.KV.Value}] {
			c.violate(Foreign, event.Key, "no request wrote event %v", event)
		}
	}
}

// checkPut compares a put with the events that have its value.
func (c *checker) checkPut(e *Entry) {
	for _, key := range e.keys() {
		at := c.written[written{key, e.Nonce}]
		switch {
		case len(at) > 1:
			c.violate(Twice, key, "at revisions %v: %v", at, e)
		case e.changed() && len(at) == 0:
			c.violate(LostWrite, key, "in no event: %v", e)
		case e.changed() && at[0] != e.Revision:
			c.violate(LostWrite, key, "in the event of revision %d: %v", at[0], e)
		case e.Outcome == Refused && len(at) > 0:
			c.violate(FalseClaim, key, "done at revision %d: %v", at[0], e)
		}
	}
	if e.Op == PutPair {
		one, two := c.written[written{e.Key, e.Nonce}], c.written[written{e.Second, e.Nonce}]
		if len(one) != len(two) || len(one) > 0 && one[0] != two[0] {
			c.violate(LostWrite, "", "done in part, at revisions %v and %v: %v", one, two, e)
		}
	}
}

// checkDeletions matches each deletion with a request of its own: the one that was acknowledged
// with its revision, or one whose outcome is unknown.
func (c *checker) checkDeletions() {
	type deletion struct {
		key      string
		revision int64
	}
	acknowledged := map[deletion]bool{}
	open := map[string][]*Entry{}
	for i := range c.Entries {
		switch e := &c.Entries[i]; {
		case !e.Op.Deletes():
		case e.changed():
			acknowledged[deletion{e.Key, e.Revision}] = true
		case e.unknown():
			open[e.Key] = append(open[e.Key], e)
		}
	}
	for _, key := range c.timeline.Keys() {
		var left []watchcheck.Event
		for _, event := range c.timeline.Of(key) {
			if event.Deletes() && !acknowledged[deletion{key, event.Revision}] {
				left = append(left, event)
			}
		}
		c.attribute(key, left, open[key])
	}
}

// attribute finds a different request for each deletion (Kuhn's algorithm; the numbers are small).
func (c *checker) attribute(key string, deletions []watchcheck.Event, open []*Entry) {
	made := map[*Entry]int{} // the deletion of each request, counted from 1
	var tried map[*Entry]bool
	var find func(d int) bool
	find = func(d int) bool {
		for _, e := range open {
			if tried[e] || !c.mayHaveDeleted(e, deletions[d-1]) {
				continue
			}
			tried[e] = true
			if made[e] == 0 || find(made[e]) {
				made[e] = d
				return true
			}
		}
		return false
	}
	for i, event := range deletions {
		tried = map[*Entry]bool{}
		if !find(i + 1) {
			c.violate(Foreign, key, "no request could have caused event %v (%d other requests have an unknown outcome)",
				event, len(open))
		}
	}
}

// mayHaveDeleted reports whether a request of unknown outcome could have caused a deletion.
func (c *checker) mayHaveDeleted(e *Entry, event watchcheck.Event) bool {
	return e.Start <= c.knownBy(event.Revision) && e.Compare.Holds(c.timeline.State(event.Key, event.Revision-1))
}
