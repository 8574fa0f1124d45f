package audit

import (
	"fmt"
	"math"

	"kineshim/integration/harness/watchcheck"
)

// The rules for requests. Those for watches are watchcheck's.
const (
	// LostWrite: the store's history lacks an acknowledged write, or has it in another form.
	LostWrite watchcheck.Rule = "lost write"
	// FalseClaim: a write took effect although the response claimed that it hadn't.
	FalseClaim watchcheck.Rule = "done although refused"
	// Twice: one write took effect twice.
	Twice watchcheck.Rule = "done twice"
	// Foreign: a change that no request could have made.
	Foreign watchcheck.Rule = "foreign change"
	// ReusedRevision: two writes share a revision.
	ReusedRevision watchcheck.Rule = "reused revision"
	// RewoundRevision: a response's revision is older than one that was known before the request.
	RewoundRevision watchcheck.Rule = "rewound revision"
	// WrongState: a response shows a state that the store didn't have at the response's revision.
	WrongState watchcheck.Rule = "wrong state"
	// BrokenHistory: the store's own history is impossible.
	BrokenHistory watchcheck.Rule = "broken history"
	// Malformed: the response is invalid.
	Malformed watchcheck.Rule = "malformed answer"
)

// Input is what Check examines. All times are on one recorder's clock.
type Input struct {
	Entries []Entry
	Sights  []Sight
	// Watches are the events that watches of the load's keys received. Together they must include
	// every change since before the keys existed; the first must cover all keys.
	Watches []*watchcheck.Watch
	// Kine: the store is kine, which has weaker guarantees. A refusal or read may come with the
	// revision of an older state than it shows, and states have no versions. Deleting a missing key
	// succeeds, and a refused one may show the tombstone of a key as an empty value.
	Kine bool
}

// maxOfRule limits the violations reported per rule: a single fault may break thousands of
// responses.
const maxOfRule = 10

// checker collects violations.
type checker struct {
	Input
	timeline *watchcheck.Timeline
	// written are the revisions at which a key got a value.
	written map[written][]int64
	// records are the moments at which a new largest revision became known.
	records []moment
	begun   []moment // see beginnings; only for kine
	// unseen are the revisions for which no watch received all events.
	unseen []span
	count  map[watchcheck.Rule]int
	found  []watchcheck.Violation
}

type written struct{ key, nonce string }

// Check returns the violations that the record proves: none, if the store kept all its guarantees.
//
// Every response has a revision, and the watches show the store's state at each, so revisions
// already order the requests. That order explains all responses if each shows the state at its
// revision, and if revisions follow real time. The responses are then linearizable, even across
// keys; otherwise the store has violated a guarantee. There is no need to search for another order.
//
// Check relies on two properties of the load: values are unique, so a value identifies the request
// that wrote it, and no other client writes the load's keys.
func Check(in Input) []watchcheck.Violation {
	c := newChecker(in)
	c.checkTimeline()
	c.checkWrites()
	c.checkDeletions()
	c.checkAnswers()
	c.checkRealTime()
	for rule, n := range c.count {
		if n > maxOfRule {
			c.found = append(c.found,
				watchcheck.Violation{Rule: rule, Message: fmt.Sprintf("%d more of this kind", n-maxOfRule)})
		}
	}
	for _, w := range in.Watches {
		w.AnyPrev = in.Kine // its previous values are incomplete
		c.found = append(c.found, watchcheck.Check(w, c.timeline, math.MaxInt64)...)
	}
	return c.found
}

// CheckRealTime checks only what doesn't need the store's history: revisions never go back.
func CheckRealTime(in Input) []watchcheck.Violation {
	in.Watches = nil
	c := newChecker(in)
	c.checkRealTime()
	return c.found
}

func newChecker(in Input) *checker {
	c := &checker{Input: in, written: map[written][]int64{}, count: map[watchcheck.Rule]int{}}
	c.records = records(in)
	c.timeline = watchcheck.NewTimeline(merge(in.Watches))
	c.bridgeJumps()
	for _, e := range c.timeline.Events {
		if !e.Deletes() {
			w := written{e.Key, e.KV.Value}
			c.written[w] = append(c.written[w], e.Revision)
		}
	}
	return c
}

func (c *checker) violate(rule watchcheck.Rule, key, format string, args ...any) {
	c.count[rule]++
	if c.count[rule] <= maxOfRule {
		c.found = append(c.found, watchcheck.Violation{Rule: rule, Of: key, Message: fmt.Sprintf(format, args...)})
	}
}
