package audit

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"kineshim/integration/harness/watchcheck"
)

// store is a correct store that handles requests one at a time, each at an instant that it chooses.
type store struct {
	revision int64
	keys     map[string]watchcheck.KV
	events   []watchcheck.Event
}

func newStore() *store { return &store{revision: 1, keys: map[string]watchcheck.KV{}} }

// do applies a request, and fills in its response if it gets one.
func (s *store) do(e *Entry) {
	e.Seen = map[string]watchcheck.KV{}
	for _, key := range e.keys() {
		if kv := s.keys[key]; kv.Exists() {
			e.Seen[key] = kv
		}
	}
	e.Outcome = Acknowledged
	if !e.Compare.Holds(s.keys[e.Key]) {
		e.Outcome = Refused
	}
	switch {
	case !e.Op.Writes() || e.Outcome == Refused:
	case e.Op.Puts():
		s.revision++
		for _, key := range e.keys() {
			s.keys[key] = s.keys[key].Next(e.Nonce, s.revision)
			s.events = append(s.events, watchcheck.Event{Revision: s.revision, Key: key, KV: s.keys[key]})
		}
	case s.keys[e.Key].Exists():
		s.revision++
		e.Deleted = 1
		delete(s.keys, e.Key)
		s.events = append(s.events, watchcheck.Event{Revision: s.revision, Key: e.Key})
	}
	e.Revision = s.revision
}

// script builds a history by hand: requests one after the other, each taking a millisecond, with a
// millisecond between.
type script struct {
	*store
	now     int64
	values  int
	entries []Entry
	sights  []Sight
}

func newScript() *script { return &script{store: newStore()} }

func (s *script) begin(e Entry) Entry {
	s.now += 1e6
	e.ID, e.Endpoint, e.Start, e.Looks = int64(len(s.entries)), "a", s.now, true
	if e.Op.Puts() && e.Nonce == "" {
		s.values++
		e.Nonce = fmt.Sprintf("v%d", s.values)
	}
	return e
}

// did applies a request and responds to it.
func (s *script) did(e Entry) *Entry {
	e = s.begin(e)
	s.do(&e)
	s.now += 1e6
	e.End = s.now
	s.entries = append(s.entries, e)
	return &s.entries[len(s.entries)-1]
}

// lost may or may not apply a request, and never responds.
func (s *script) lost(e Entry, done bool) *Entry {
	e = s.begin(e)
	if done {
		undone := e
		s.do(&undone)
	}
	s.now += 1e6
	e.Outcome, e.End, e.Code, e.Error = Unknown, s.now, "Unavailable", "connection lost"
	s.entries = append(s.entries, e)
	return &s.entries[len(s.entries)-1]
}

func (s *script) input() Input {
	w := &watchcheck.Watch{Name: "all", Wants: func(string) bool { return true }}
	for _, e := range s.events {
		if n := len(w.Items); n > 0 && w.Items[n-1].Revision == e.Revision {
			w.Items[n-1].Events = append(w.Items[n-1].Events, &watchcheck.Change{Event: e})
			continue
		}
		w.Items = append(w.Items, watchcheck.Item{Revision: e.Revision, Events: []*watchcheck.Change{{Event: e}}})
	}
	return Input{Entries: s.entries, Watches: []*watchcheck.Watch{w}, Sights: s.sights}
}

func get(key string) Entry      { return Entry{Op: Get, Key: key} }
func getPair(a, b string) Entry { return Entry{Op: GetPair, Key: a, Second: b} }
func put(key string) Entry      { return Entry{Op: Put, Key: key} }
func putPair(a, b string) Entry { return Entry{Op: PutPair, Key: a, Second: b} }
func set(key string, mod int64) Entry {
	return Entry{Op: Update, Key: key, Compare: Compare{Target: Mod, Number: mod}}
}
func remove(k string, mod int64) Entry {
	return Entry{Op: Delete, Key: k, Compare: Compare{Target: Mod, Number: mod}}
}
func deleteKey(key string) Entry { return Entry{Op: Remove, Key: key} }
func setValue(key, value string) Entry {
	return Entry{Op: Update, Key: key, Compare: Compare{Target: Value, Nonce: value}}
}
func getStale(key string) Entry         { return Entry{Op: GetStale, Key: key} }
func getAt(key string, rev int64) Entry { return Entry{Op: GetAt, Key: key, At: rev} }

// rules returns the rules that a history violates.
func rules(t *testing.T, in Input) []watchcheck.Rule {
	t.Helper()
	var out []watchcheck.Rule
	for _, v := range Check(in) {
		t.Log(v)
		out = append(out, v.Rule)
	}
	return out
}

func wantRules(t *testing.T, in Input, want ...watchcheck.Rule) {
	t.Helper()
	have := rules(t, in)
	for _, rule := range want {
		if !slices.Contains(have, rule) {
			t.Errorf("not found: %s", rule)
		}
	}
	if len(want) == 0 && len(have) > 0 {
		t.Error("found something in a correct history")
	}
}

// random generates a correct history of concurrent clients in which some responses are lost.
func random(rnd *rand.Rand, clients, requests int) *script {
	s := newScript()
	type running struct {
		entry Entry
		done  bool
	}
	busy := map[int]*running{}
	keys := []string{"a", "b", "c"}
	for begun := 0; begun < requests || len(busy) > 0; {
		s.now += 1 + rnd.Int64N(1000)
		i := rnd.IntN(clients)
		r := busy[i]
		switch {
		case r == nil && begun < requests:
			begun++
			e := s.choose(rnd, keys)
			e.Endpoint, e.Start, e.Looks = "a", s.now, true
			busy[i] = &running{entry: e}
		case r != nil && !r.done && rnd.IntN(20) > 0:
			s.do(&r.entry)
			r.done = true
		case r != nil && r.done && rnd.IntN(10) > 0:
			r.entry.End = s.now
			s.entries = append(s.entries, r.entry)
			delete(busy, i)
		case r != nil && (r.done || r.entry.Op.Writes()):
			e := r.entry
			e.Outcome, e.Code, e.Error, e.End, e.Seen, e.Revision, e.Deleted = Unknown, "Unavailable",
				"connection lost", s.now, nil, 0, 0
			if !r.done && rnd.IntN(2) == 0 {
				e.Outcome = Refused
			}
			s.entries = append(s.entries, e)
			delete(busy, i)
		}
	}
	return s
}

func (s *script) choose(rnd *rand.Rand, keys []string) Entry {
	key := keys[rnd.IntN(len(keys))]
	now := s.keys[key]
	makers := []func() Entry{
		func() Entry { return get(key) },
		func() Entry { return getPair(keys[0], keys[2]) },
		func() Entry { return put(key) },
		func() Entry { return putPair(keys[1], keys[2]) },
		func() Entry { return set(key, now.Mod) },
		func() Entry { return setValue(key, now.Value) },
		func() Entry { return set(key, 0) },
		func() Entry { return remove(key, now.Mod) },
		func() Entry { return deleteKey(key) },
	}
	e := makers[rnd.IntN(len(makers))]()
	if e.Op.Puts() {
		s.values++
		e.Nonce = fmt.Sprintf("v%d", s.values)
	}
	return e
}
