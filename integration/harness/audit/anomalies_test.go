package audit

import (
	"maps"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kineshim/integration/harness/watchcheck"
)

func TestCheck_AcceptsCorrectHistory(t *testing.T) {
	s := newScript()
	first := s.did(set("a", 0)).Revision
	s.did(get("a"))
	s.did(set("a", 0))
	s.did(set("a", first))
	s.did(putPair("a", "b"))
	s.did(getPair("a", "b"))
	s.did(remove("a", s.keys["a"].Mod))
	s.did(deleteKey("a"))
	s.did(get("a"))
	stale := s.did(getStale("b"))
	stale.Revision, stale.Seen = 1, nil
	at := s.did(getAt("a", first))
	at.Seen = map[string]watchcheck.KV{"a": {Value: "v1", Create: first, Mod: first, Version: 1}}
	s.sights = append(s.sights, Sight{s.revision, s.now, "a watch"})
	s.did(get("b"))
	wantRules(t, s.input())
}

func TestCheck_AcceptsConcurrentHistories(t *testing.T) {
	seed := uint64(time.Now().UnixNano())
	for n := range 200 {
		rnd := rand.New(rand.NewPCG(seed, uint64(n)))
		s := random(rnd, 2+rnd.IntN(8), 150)
		if have := rules(t, s.input()); len(have) > 0 {
			t.Fatalf("seed %d, history %d: %v", seed, n, have)
		}
	}
}

func TestCheck_AcceptsManyLostResponses(t *testing.T) {
	s := newScript()
	for i := range 300 {
		s.did(put("a"))
		s.lost(put("a"), i%3 == 0)
		s.lost(deleteKey("a"), i%5 == 0)
		s.did(get("a"))
	}
	wantRules(t, s.input())
}

func TestCheck_FindsAnomalies(t *testing.T) {
	for _, test := range []struct {
		name string
		make func(s *script)
		want []watchcheck.Rule
	}{
		{"stale read", func(s *script) {
			s.did(put("a"))
			old := *s.did(get("a"))
			s.did(put("a"))
			o := s.did(get("a"))
			o.Seen, o.Revision = old.Seen, old.Revision
		}, []watchcheck.Rule{RewoundRevision}},
		{"stale read under a fresh revision", func(s *script) {
			s.did(put("a"))
			old := *s.did(get("a"))
			s.did(put("a"))
			s.did(get("a")).Seen = old.Seen
		}, []watchcheck.Rule{WrongState}},
		{"stale read of another key", func(s *script) { // each key by itself is in order
			s.did(get("a"))
			s.did(put("b"))
			s.did(get("a")).Revision = 1
		}, []watchcheck.Rule{RewoundRevision}},
		{"acknowledged write lost", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			s.events = s.events[:1]
			o := s.did(get("a"))
			o.Seen = map[string]watchcheck.KV{"a": {Value: "v1", Create: 2, Mod: 2, Version: 1}}
		}, []watchcheck.Rule{LostWrite}},
		{"acknowledged write lost, never read", func(s *script) {
			s.did(put("a"))
			s.events = nil
		}, []watchcheck.Rule{LostWrite}},
		{"acknowledged deletion lost", func(s *script) {
			s.did(put("a"))
			s.did(deleteKey("a"))
			s.events = s.events[:1]
		}, []watchcheck.Rule{LostWrite}},
		{"unknown reported as not done", func(s *script) {
			o := s.lost(put("a"), true)
			o.Outcome = Refused
			s.did(get("a"))
		}, []watchcheck.Rule{FalseClaim}},
		{"unknown reported as not done, never read", func(s *script) {
			o := s.lost(put("a"), true)
			o.Outcome = Refused
		}, []watchcheck.Rule{FalseClaim}},
		{"unknown deletion reported as not done", func(s *script) {
			s.did(put("a"))
			o := s.lost(deleteKey("a"), true)
			o.Outcome = Refused
		}, []watchcheck.Rule{Foreign}},
		{"done twice", func(s *script) {
			o := *s.did(put("a"))
			s.did(put("a"))
			s.did(Entry{Op: Put, Key: o.Key, Nonce: o.Nonce})
			s.entries = s.entries[:2] // the client knows of one
			s.did(get("a"))
		}, []watchcheck.Rule{Twice}},
		{"deletion done twice", func(s *script) {
			s.did(put("a"))
			s.did(deleteKey("a"))
			s.did(put("a"))
			s.did(deleteKey("a"))
			s.entries = s.entries[:3]
		}, []watchcheck.Rule{Foreign}},
		{"two lost deletions made three", func(s *script) {
			for range 3 {
				s.did(put("a"))
				s.lost(deleteKey("a"), true)
			}
			s.entries = s.entries[:5]
		}, []watchcheck.Rule{Foreign}},
		{"deletion before it was asked for", func(s *script) {
			s.did(put("a"))
			o := *s.lost(deleteKey("a"), true)
			s.entries = s.entries[:1]
			s.did(get("a"))
			o.Start = s.now + 1
			s.entries = append(s.entries, o)
		}, []watchcheck.Rule{Foreign}},
		{"own compare-and-set refused after it was done", func(s *script) {
			s.did(put("a"))
			o := s.did(set("a", 2))
			o.Outcome, o.Seen = Refused, map[string]watchcheck.KV{"a": s.keys["a"]}
		}, []watchcheck.Rule{FalseClaim}},
		{"comparison that cannot have held", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			s.did(set("a", 3)).Compare.Number = 2
		}, []watchcheck.Rule{WrongState}},
		{"false refusal", func(s *script) {
			s.did(put("a"))
			o := s.did(set("a", 1))
			o.Compare.Number = 2
		}, []watchcheck.Rule{WrongState}},
		{"revision given twice", func(s *script) {
			s.did(put("a"))
			s.did(put("b")).Revision = 2
			s.events[1].Revision, s.events[1].KV.Mod, s.events[1].KV.Create = 2, 2, 2
		}, []watchcheck.Rule{ReusedRevision, RewoundRevision}},
		{"revision behind what a watch has shown", func(s *script) {
			s.did(put("a"))
			s.sights = append(s.sights, Sight{9, s.now, "a watch"})
			s.did(get("a"))
		}, []watchcheck.Rule{RewoundRevision}},
		{"revision behind what a stale read has shown", func(s *script) {
			s.did(put("a"))
			s.did(getStale("b")).Revision = 9
			s.did(get("a"))
		}, []watchcheck.Rule{RewoundRevision}},
		{"pair read from two snapshots", func(s *script) {
			s.did(putPair("a", "b"))
			old := s.keys["b"]
			s.did(putPair("a", "b"))
			o := s.did(getPair("a", "b"))
			o.Seen["b"] = old
			// Each key by itself is in order: the read overlaps both writes.
			o.Start = s.entries[0].Start
		}, []watchcheck.Rule{WrongState}},
		{"half a pair written", func(s *script) {
			s.lost(putPair("a", "b"), true)
			s.events = s.events[:1]
		}, []watchcheck.Rule{LostWrite}},
		{"event without a request", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			s.entries = s.entries[:1]
		}, []watchcheck.Rule{Foreign}},
		{"stale read of what never was", func(s *script) {
			s.did(put("a"))
			s.did(getStale("a")).Seen["a"] = watchcheck.KV{Value: "v9", Create: 2, Mod: 2, Version: 1}
		}, []watchcheck.Rule{WrongState}},
		{"read at a revision of another's state", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			s.did(getAt("a", 2))
		}, []watchcheck.Rule{WrongState}},
		{"wrong version", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			o := s.did(get("a"))
			kv := o.Seen["a"]
			kv.Version = 1
			o.Seen["a"] = kv
		}, []watchcheck.Rule{WrongState}},
		{"history with a wrong version", func(s *script) {
			s.did(put("a"))
			s.did(put("a"))
			s.events[1].KV.Version = 1
		}, []watchcheck.Rule{BrokenHistory}},
		{"history with a deletion of nothing", func(s *script) {
			s.events = append(s.events, watchcheck.Event{Revision: 5, Key: "a"})
		}, []watchcheck.Rule{BrokenHistory}},
		{"history out of order", func(s *script) {
			s.did(put("a"))
			s.did(put("b"))
			slices.Reverse(s.events)
		}, []watchcheck.Rule{watchcheck.Unordered}},
	} {
		t.Run(test.name, func(t *testing.T) {
			s := newScript()
			test.make(s)
			wantRules(t, s.input(), test.want...)
		})
	}
}

func TestCheck_LimitsViolationsPerRule(t *testing.T) {
	s := newScript()
	for range 3 * maxOfRule {
		s.did(put("a"))
	}
	s.events = nil
	told := 0
	for _, v := range Check(s.input()) {
		if v.Rule == LostWrite {
			told++
		}
	}
	if told != maxOfRule+1 {
		t.Errorf("%d violations, including the one that counts the rest", told)
	}
}

// jumped is a history in which the revisions jump. The watch lacks the last events before the jump.
func jumped() (s *script, in Input) {
	s = newScript()
	for _, key := range []string{"a", "b", "c", "d"} {
		s.did(put(key))
	}
	seen := len(s.events)
	s.did(put("a"))
	s.did(set("a", s.keys["a"].Mod))
	s.did(deleteKey("b"))
	s.lost(deleteKey("c"), true)
	s.lost(put("d"), true)
	state := maps.Clone(s.keys)
	s.revision += 1000
	before, after := s.events[:seen], len(s.events)
	through := s.revision
	s.did(put("a"))
	s.did(put("c"))
	s.did(getPair("b", "d"))
	in = s.input()
	in.Watches[0].Items = slices.Concat(in.Watches[0].Items[:len(before)],
		[]watchcheck.Item{{Resumed: through + 1, State: state}},
		in.Watches[0].Items[after:])
	return s, in
}

func TestCheck_AcceptsUnwatchedWritesBeforeJump(t *testing.T) {
	_, in := jumped()
	wantRules(t, in)
}

func TestCheck_MissedJumpAddsNoDuplicateWrite(t *testing.T) {
	s, in := jumped()
	late := *in.Watches[0]
	late.Items = []watchcheck.Item{{Resumed: s.revision + 1, State: s.keys}}
	in.Watches = slices.Insert(in.Watches, 0, &late)
	wantRules(t, in)
}

func TestCheck_FindsWriteLostInJump(t *testing.T) {
	for name, lose := range map[string]func(state map[string]watchcheck.KV){
		"update": func(state map[string]watchcheck.KV) {
			state["a"] = watchcheck.KV{Value: "v1", Create: 2, Mod: 2, Version: 1}
		},
		"deletion": func(state map[string]watchcheck.KV) {
			state["b"] = watchcheck.KV{Value: "v2", Create: 3, Mod: 3, Version: 1}
		},
	} {
		t.Run(name, func(t *testing.T) {
			_, in := jumped()
			for _, item := range in.Watches[0].Items {
				if item.State != nil {
					lose(item.State)
				}
			}
			wantRules(t, in, LostWrite)
		})
	}
	_, in := jumped()
	for _, item := range in.Watches[0].Items {
		delete(item.State, "a")
	}
	wantRules(t, in, Foreign)
}
