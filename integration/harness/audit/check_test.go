package audit

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/integration/harness/watchcheck"
)

// runLoad runs a load on the store under a fake clock, and returns the input for Check.
func runLoad(t *testing.T, m *memory, load Load) Input {
	t.Helper()
	var in Input
	synctest.Test(t, func(t *testing.T) {
		rec, err := NewRecorder("")
		if err != nil {
			t.Fatal(err)
		}
		load.Recorder, load.Prefix, load.Think = rec, "/registry/load/", time.Millisecond
		load.Endpoints = []Endpoint{m.endpoint("a")}
		if err := load.Run(context.Background()); err != nil {
			t.Fatal(err)
		}
		m.lateAll.Wait()
		time.Sleep(time.Millisecond)
		if err := rec.ReadAll(context.Background(), m.endpoint("a"), load.Prefix, 0); err != nil {
			t.Fatal(err)
		}
		in.Entries = rec.Entries()
		in.Watches = []*watchcheck.Watch{m.history()}
	})
	return in
}

func TestCheck_AcceptsCorrectStore(t *testing.T) {
	for seed := range uint64(150) {
		m := newMemory(seed)
		m.unknown = int(seed%4) * 10
		in := runLoad(t, m, Load{Workers: 5, Requests: 600, Seed: seed})
		for _, v := range Check(in) {
			t.Errorf("seed %d: %s", seed, v)
		}
		if t.Failed() {
			t.Fatalf("violations reported for a correct store")
		}
		s := Summarize(in.Entries)
		if s.AcknowledgedWrites < 100 || m.unknown > 0 && len(s.Unknown) == 0 || s.RefusedWrites == 0 {
			t.Fatalf("seed %d: the load covers too little: %s", seed, s)
		}
	}
}

// lies holds every lie, with the rules that may report it.
var lies = map[lie][]watchcheck.Rule{
	losesWrite:         {WrongState},
	ackWithoutDoing:    {LostWrite},
	bringsBackOld:      {WrongState},
	rewritesOld:        {WrongState},
	losesDelete:        {LostWrite},
	falseRefusalLook:   {WrongState},
	falseRefusalBlind:  {WrongState},
	falseRefusalAbsent: {WrongState},
	falseCreateRefusal: {WrongState},
	doesWhatItRefuses:  {FalseClaim},
	truncatesList:      {WrongState},
	emptyDatabase:      {WrongState},
	wiped:              {WrongState},
	readsStale:         {WrongState},
	readsStaleAbsence:  {WrongState},
	reusesRevision:     {ReusedRevision, RewoundRevision},
	rewindsRevision:    {ReusedRevision, RewoundRevision},
	updatesBlindly:     {WrongState},
	createsOver:        {WrongState},
	deletesBlindly:     {WrongState},
	damagesValue:       {WrongState},
	swapsKeys:          {WrongState},
	inventsKey:         {WrongState},
	headerGoesBack:     {RewoundRevision},
	deleteAcksFalsely:  {LostWrite},
	deletesUnasked:     {WrongState},
	ackedAtOtherRev:    {LostWrite},
	dropsEvent:         {LostWrite, BrokenHistory},
	doublesEvent:       {watchcheck.Duplicate},
	swapsEvents:        {watchcheck.Unordered},
	inventsDeleteEvent: {LostWrite},
	alteredEvent:       {Foreign},

	losesUnknownAfter:   {WrongState},
	dropsUnknownUpdates: {BrokenHistory},
}

// isHistoryLie reports whether only the watch lies.
func isHistoryLie(l lie) bool { return len(l) > 8 && l[:8] == "history:" }

func TestCheck_FindsEveryLie(t *testing.T) {
	for l, rules := range lies {
		t.Run(string(l), func(t *testing.T) {
			t.Parallel()
			told := 0
			for seed := uint64(0); seed < 60 && told < 10; seed++ {
				m := newMemory(seed)
				m.lie, m.lieAfter = l, 40+int(seed)*5
				if l == losesUnknownAfter || l == dropsUnknownUpdates {
					m.unknown = 10
				}
				workers, requests := 1+int(seed%2)*4, int64(500)
				if l == deleteAcksFalsely { // needs two clients that delete the same key
					workers, requests = 8, 2000
				}
				in := runLoad(t, m, Load{Workers: workers, Requests: requests, Seed: seed})
				if !m.told {
					continue
				}
				told++
				found := Check(in)
				if !slices.ContainsFunc(found, func(v watchcheck.Violation) bool { return slices.Contains(rules, v.Rule) }) {
					t.Errorf("seed %d: injected, but not detected; violations: %v", seed, found)
				}
			}
			if told < 5 {
				t.Fatalf("injected only %d times", told)
			}
		})
	}
}

// When responses are lost at random, a single lie may have a valid explanation, so only most lies
// must be found here.
func TestCheck_FindsMostLiesAmongLostResponses(t *testing.T) {
	told, found := 0, 0
	var missed []string
	for _, l := range sortedLies() {
		for seed := range uint64(6) {
			m := newMemory(seed)
			m.lie, m.lieAfter, m.unknown = l, 100+int(seed)*20, 15
			in := runLoad(t, m, Load{Workers: 4, Requests: 800, Seed: seed})
			if !m.told {
				continue
			}
			told++
			if len(Check(in)) > 0 {
				found++
			} else {
				missed = append(missed, fmt.Sprintf("%s (seed %d)", l, seed))
			}
		}
	}
	t.Logf("found %d of %d; missed %q", found, told, missed)
	if told < 100 || found*10 < told*9 {
		t.Errorf("found only %d of %d", found, told)
	}
}

func sortedLies() []lie {
	var out []lie
	for l := range lies {
		out = append(out, l)
	}
	slices.Sort(out)
	return out
}

func TestRecorder_WritesStartAndEndOfRequests(t *testing.T) {
	path := filepath.Join(t.TempDir(), "record.jsonl")
	rec, err := NewRecorder(path)
	if err != nil {
		t.Fatal(err)
	}
	load := Load{Endpoints: []Endpoint{newMemory(1).endpoint("a")}, Recorder: rec, Prefix: "/p/", Workers: 2, Requests: 40}
	if err := load.Run(context.Background()); err != nil {
		t.Fatal(err)
	}
	hanging := rec.begin(Entry{Op: Create, Key: "/p/x", Nonce: "x"})
	if err := rec.Close(); err != nil {
		t.Fatal(err)
	}
	content, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	begun, ended := map[int64]Entry{}, map[int64]Entry{}
	for text := range bytes.Lines(content) {
		var l line
		if err := json.Unmarshal(text, &l); err != nil {
			t.Fatal(err)
		}
		if l.Begin != nil {
			begun[l.Begin.ID] = *l.Begin
		} else {
			ended[l.End.ID] = *l.End
		}
	}
	if len(begun) != 41 || len(ended) != 40 || begun[hanging.ID].Key != hanging.Key {
		t.Fatalf("%d requests started, %d finished", len(begun), len(ended))
	}
	for _, want := range rec.Entries()[:40] {
		if got := ended[want.ID]; fmt.Sprint(got) != fmt.Sprint(want) || begun[want.ID].Start != want.Start {
			t.Errorf("the file differs from memory:\n%v\n%v", got, want)
		}
	}
	if _, err := NewRecorder(path); err == nil {
		t.Error("a second record was created in the same file")
	}
}

func TestLoad_RequiresLimit(t *testing.T) {
	rec, _ := NewRecorder("")
	load := Load{Endpoints: []Endpoint{newMemory(1).endpoint("a")}, Recorder: rec, Prefix: "/p/", Workers: 1}
	if err := load.Run(context.Background()); err == nil {
		t.Error("a load without a limit was started")
	}
}

func TestStats_LongestGapAndErrorsByCode(t *testing.T) {
	ms := int64(time.Millisecond)
	entries := []Entry{
		{ID: 1, Op: Create, Endpoint: "a", Start: 1 * ms, End: 5 * ms, Outcome: Acknowledged},
		{ID: 2, Op: Update, Endpoint: "a", Start: 10 * ms, End: 400 * ms, Outcome: Unknown, Code: "Unavailable"},
		{ID: 3, Op: Get, Endpoint: "b", Start: 15 * ms, End: 30 * ms, Outcome: Unknown, Code: "DeadlineExceeded"},
		{ID: 4, Op: Update, Endpoint: "b", Start: 20 * ms, End: 905 * ms, Outcome: Acknowledged},
		{ID: 5, Op: Update, Endpoint: "b", Start: 500 * ms, End: 1000 * ms, Outcome: Acknowledged},
	}
	s := Summarize(entries)
	if s.LongestGap != 900*time.Millisecond {
		t.Errorf("longest gap %s", s.LongestGap)
	}
	if s.WriteErrors["Unavailable"] != 1 || s.ReadErrors["DeadlineExceeded"] != 1 || s.AcknowledgedWrites != 3 ||
		len(s.Unknown) != 1 {
		t.Errorf("counted %+v", s)
	}
	if e, ok := FirstWriteAfter(entries, 100*ms, "b"); !ok || e.ID != 5 {
		t.Errorf("the first write started after 100 ms is %d", e.ID)
	}
	if e, ok := FirstWriteAfter(entries, 6*ms, ""); !ok || e.ID != 4 {
		t.Errorf("the first write started after 6 ms is %d", e.ID)
	}
	if _, ok := FirstWriteAfter(entries, 100*ms, "a"); ok {
		t.Error("found a write through a")
	}
	for from, want := range map[int64]time.Duration{1: 900 * time.Millisecond, 900: 95 * time.Millisecond} {
		if pause := LongestPause(entries, from*ms, 1000*ms, ""); pause != want {
			t.Errorf("the longest pause from %d ms on is %s", from, pause)
		}
	}
}
