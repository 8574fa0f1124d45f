package main

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/watchcheck"
)

const ms = int64(time.Millisecond)

// write is an acknowledged write, in milliseconds.
func write(client string, start, end int64) audit.Entry {
	return audit.Entry{Op: audit.Update, Endpoint: client, Start: start * ms, End: end * ms, Outcome: audit.Acknowledged}
}

func TestOutage_EndsWithFirstWriteStartedAfterFault(t *testing.T) {
	s := span{fault: 1000 * ms, struck: 1010 * ms, end: 9000 * ms, kind: kind{name: "kill-node"}}
	entries := []audit.Entry{
		write(clientSurvivor, 995, 1400),  // was in flight: its response may have been sent already
		write(clientSurvivor, 1020, 1800), // started after
		write(clientSurvivor, 1500, 1700), // started after, and answered first
		write(clientBoth, 1015, 1100),     // of another client
	}
	if d := s.outage(entries, clientSurvivor); d != 700*time.Millisecond {
		t.Error(d)
	}
	if d := s.outage(entries, clientStruck); d != 8*time.Second {
		t.Errorf("a client without a write: %v", d)
	}
}

func TestOutage_ExcludesPauseOfNextPairing(t *testing.T) {
	s := span{fault: 1000 * ms, struck: 1001 * ms, end: 9000 * ms, kind: kind{lingers: true}}
	entries := []audit.Entry{write(clientSurvivor, 995, 1010), write(clientSurvivor, 1011, 1090)}
	for at := int64(1100); at < 4000; at += 50 {
		if at < 3200 || at > 3300 {
			entries = append(entries, write(clientSurvivor, at-20, at))
		}
	}
	if d := s.outage(entries, clientSurvivor); d != 90*time.Millisecond {
		t.Error(d)
	}
}

func TestOutage_EndsWithLongestPauseIfOldPrimaryLingers(t *testing.T) {
	s := span{fault: 1000 * ms, struck: 1001 * ms, end: 9000 * ms, kind: kind{lingers: true}}
	entries := []audit.Entry{
		write(clientSurvivor, 995, 1040), write(clientSurvivor, 1041, 1050), // the old primary continues for a moment
		write(clientSurvivor, 1060, 1350), write(clientSurvivor, 1351, 1500),
		write(clientSurvivor, 1500, 2000), // a longer pause
		write(clientSurvivor, 2000, 2400), write(clientSurvivor, 2400, 2800), write(clientSurvivor, 2800, 3200),
		write(clientSurvivor, 3200, 3600), write(clientSurvivor, 3600, 3990),
		write(clientStruck, 990, 1100), write(clientStruck, 990, 5000), write(clientStruck, 5000, 5100),
		write(clientBoth, 900, 1100), // no more
	}
	for client, want := range map[string]time.Duration{clientSurvivor: 1000, clientStruck: 4000, clientBoth: 8000} {
		if d := s.outage(entries, client); d != want*time.Millisecond {
			t.Errorf("the end of the longest pause of %s: %v", client, d)
		}
	}
	s.kind.planned = true
	for client, want := range map[string]time.Duration{clientSurvivor: 500, clientStruck: 3900, clientBoth: 7900} {
		if d := s.outage(entries, client); d != want*time.Millisecond {
			t.Errorf("the length of the longest pause of %s: %v", client, d)
		}
	}
}

func TestMeasure_StartsAtFault(t *testing.T) {
	failed := func(op audit.Op, start, end int64, nonce, code string) audit.Entry {
		return audit.Entry{Op: op, Endpoint: clientSurvivor, Start: start * ms, End: end * ms, Nonce: nonce,
			Outcome: audit.Unknown, Code: code}
	}
	entries := []audit.Entry{
		failed(audit.Get, 100, 200, "", "Unavailable"),             // before
		failed(audit.Update, 990, 1005, "done", "Unavailable"),     // in flight, and applied
		failed(audit.Create, 990, 1300, "not done", "Unavailable"), // in flight, and not applied
		write(clientSurvivor, 1030, 1900),                          // started before the loss was noticed
		failed(audit.Delete, 1200, 1400, "", "DeadlineExceeded"),   // not caused by the fault itself
		failed(audit.List, 1200, 3200, "", "DeadlineExceeded"),
		failed(audit.Get, 1200, 1300, "", "Unavailable"),
		write(clientSurvivor, 1900, 1910),
		failed(audit.Update, 9100, 9200, "late", "Unavailable"), // after the end
	}
	s := span{fault: 1000 * ms, struck: 1010 * ms, known: 1050 * ms, end: 9000 * ms, kind: kind{name: "kill-node"}}
	want := map[string]float64{nextWrite: 900, longestRequest: 2000, readErrors: 2, writeErrors: 3, inFlight: 2,
		beyondFlight: 1,
		unknown:      3, stored: 1}
	nonces := map[string]bool{"done": true, "late": true}
	if d := cmp.Diff(want, s.measure(entries, clientSurvivor, nonces)); d != "" {
		t.Error(d)
	}
	s.kind.lingers = true
	if got := s.measure(entries, clientSurvivor, nil); got[inFlight] != 3 || got[beyondFlight] != 0 {
		t.Errorf("in flight when the loss is noticed: %v, %v errors beyond", got[inFlight], got[beyondFlight])
	}
	s.kind.planned = true
	if got := s.measure(entries, clientSurvivor, nil); got[inFlight] != 2 {
		t.Errorf("in flight when a switchover begins: %v", got[inFlight])
	}
}

func TestSummary_SeparatesClients(t *testing.T) {
	watched := func(violations int) map[string]watchResult {
		return map[string]watchResult{
			clientSurvivor: {Streams: 4, Events: 10, Violations: map[watchcheck.Rule]int{watchcheck.Gap: violations}}}
	}
	s := summarize([]roundResult{
		{Kind: "silent", Violations: []string{"x"}, Watches: watched(2),
			Clients: map[string]map[string]float64{clientSurvivor: {nextWrite: 100}, clientStruck: {readErrors: 7}}},
		{Kind: "silent", Watches: watched(1),
			Clients: map[string]map[string]float64{clientSurvivor: {nextWrite: 300}, clientStruck: {readErrors: 1}}},
	})
	if got := s.Clients[clientSurvivor][nextWrite]; got != (benchmark.Spread{P50: 100, P99: 300, Max: 300, Mean: 200}) {
		t.Errorf("%+v", got)
	}
	if got := s.Clients[clientStruck][readErrors]; got != (benchmark.Spread{P50: 1, P99: 7, Max: 7, Mean: 4}) {
		t.Errorf("%+v", got)
	}
	if s.Rounds != 2 || s.Violations != 1 {
		t.Errorf("%+v", s)
	}
	want := watchResult{Streams: 8, Events: 20, Violations: map[watchcheck.Rule]int{watchcheck.Gap: 3}}
	if d := cmp.Diff(want, s.Watches[clientSurvivor]); d != "" {
		t.Error(d)
	}
}
