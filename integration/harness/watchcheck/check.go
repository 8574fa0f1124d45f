package watchcheck

import (
	"fmt"
	"slices"
)

// The rules for watches.
const (
	// Unordered: an event arrived after one with a later revision.
	Unordered Rule = "watch not ordered"
	// Duplicate: an event arrived twice.
	Duplicate Rule = "watch not unique"
	// Gap: an event never arrived.
	Gap Rule = "watch not reliable"
	// Torn: the events of one revision were spread over several responses.
	Torn Rule = "watch not atomic"
	// Ahead: a bookmark was sent before all events up to its revision.
	Ahead Rule = "watch not bookmarkable"
	// Foreign: an event isn't part of the store's history, or wasn't requested.
	Foreign Rule = "watch shows what was not asked for"
	// WrongPrev: the previous value isn't the one that the key had.
	WrongPrev Rule = "watch shows a wrong previous value"
	// Broken: the watch was closed although the process that served it was alive.
	Broken Rule = "watch broken off"
)

// maxOfWatch limits the violations reported for one watch.
const maxOfWatch = 10

// Check compares what a watch received with the guarantees. The timeline is the store's whole
// history; all events up to the revision through must have arrived, unless the watch was compacted.
func Check(w *Watch, timeline *Timeline, through int64) []Violation {
	c := &checker{w: w, timeline: timeline, expected: w.expects(timeline.Events)}
	for _, why := range w.Broken {
		c.violate(Broken, "%s", why)
	}
	for _, item := range w.Items {
		switch {
		case item.Resumed > 0:
			c.resume(item.Resumed)
		case len(item.Events) == 0:
			c.mark(item.Revision)
		default:
			c.response(item)
		}
	}

	endsEarly := c.next < len(c.expected) && c.expected[c.next].Revision <= through
	if endsEarly && !w.Compacted {
		c.violate(Gap, "at the end, after revision %d, lacks %v", c.last, c.expected[c.next])
	}
	if c.count > maxOfWatch {
		more := fmt.Sprintf("%d more of this watch", c.count-maxOfWatch)
		c.found = append(c.found, Violation{Rule: c.found[0].Rule, Of: w.Name, Message: more})
	}
	return c.found
}

type checker struct {
	w        *Watch
	timeline *Timeline
	expected []Event
	next     int   // the first expected event that has not arrived
	last     int64 // the revision of the last event
	bookmark int64
	// within: the last response was a fragment, and the next one continues it.
	within bool
	count  int
	found  []Violation
}

func (c *checker) violate(rule Rule, format string, args ...any) {
	c.count++
	if c.count <= maxOfWatch {
		c.found = append(c.found, Violation{Rule: rule, Of: c.w.Name, Message: fmt.Sprintf(format, args...)})
	}
}

// resume starts again from a revision, whose events then are delivered again.
func (c *checker) resume(from int64) {
	c.next = slices.IndexFunc(c.expected, func(e Event) bool { return e.Revision >= from })
	if c.next < 0 {
		c.next = len(c.expected)
	}
	c.last, c.bookmark, c.within = from-1, from-1, false
}

func (c *checker) mark(revision int64) {
	if c.next < len(c.expected) && c.expected[c.next].Revision <= revision {
		c.violate(Ahead, "bookmark %d was sent before %v", revision, c.expected[c.next])
	}
	c.bookmark = max(c.bookmark, revision)
}

func (c *checker) response(r Item) {
	if first := r.Events[0].Revision; !c.within && first == c.last {
		c.violate(Torn, "revision %d is in two responses", first)
	}
	for _, e := range r.Events {
		c.event(e)
	}
	if c.last > r.Revision {
		c.violate(Unordered, "an event of revision %d under the revision %d", c.last, r.Revision)
	}
	if c.within = r.Fragment; r.Fragment {
		if !c.w.Fragment {
			c.violate(Torn, "the response of revision %d is in fragments, which were not asked for", r.Revision)
		}
		return
	}
	if c.next < len(c.expected) && c.expected[c.next].Revision == c.last {
		c.violate(Torn, "the response with revision %d lacks %v", c.last, c.expected[c.next])
	}
}

func (c *checker) event(e *Change) {
	if e.Revision < c.last {
		c.violate(Unordered, "%v came after revision %d", e.Event, c.last)
	}
	if e.Revision <= c.bookmark {
		c.violate(Ahead, "%v came after bookmark %d", e.Event, c.bookmark)
	}
	c.last = max(c.last, e.Revision)
	want := KV{}
	if c.w.PrevKV {
		want = c.timeline.State(e.Key, e.Revision-1)
	}
	if e.Prev != want && !c.w.AnyPrev {
		c.violate(WrongPrev, "%v shows the previous value %v, not %v", e.Event, e.Prev, want)
	}
	if c.next < len(c.expected) && c.expected[c.next] == e.Event {
		c.next++
		return
	}
	c.misplaced(e.Event)
}

// misplaced explains what is wrong with an event that isn't the expected next one.
func (c *checker) misplaced(e Event) {
	at := slices.Index(c.expected, e)
	switch {
	case at < 0:
		c.violate(Foreign, "%v", e)
	case at < c.next:
		c.violate(Duplicate, "%v", e)
	default:
		c.violate(Gap, "%d events lack before %v, the first is %v", at-c.next, e, c.expected[c.next])
		c.next = at + 1
	}
}
