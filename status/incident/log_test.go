package incident

import (
	"slices"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

func at(minute int) time.Time { return time.Date(2026, 1, 1, 0, minute, 0, 0, time.UTC) }

func outage(from, until int) Fault {
	return Fault{Code: healthcode.PodsWaiting, Application: "shop/db", From: at(from), Until: at(until)}
}

var witnessOff = Fault{Code: healthcode.MemberUnreachable, Subject: "witness", From: at(0)}

func TestLog_KeepsOpenAndLatestFaults(t *testing.T) {
	var many Log
	for i := range 2 * maxFaults {
		many = append(many, outage(2*i, 2*i+1))
	}
	l := Log{witnessOff}.Merge(many, at(9999))
	if len(l) != maxFaults || l[0] != witnessOff || l[maxFaults-1] != many[len(many)-1] {
		t.Errorf("%d faults, from %v to %v", len(l), l[0], l[len(l)-1])
	}
	if !slices.Equal(l.Merge(many, at(9999)), l) {
		t.Error("merging again changes it")
	}
}

func TestMerge_IgnoresLateRecoveryAndWrongClock(t *testing.T) {
	seen := Log{outage(0, 2), outage(60, 61)}
	if got := seen.Merge(Log{outage(0, 300), outage(900, 901)}, at(300)); !slices.Equal(got, seen) {
		t.Error(got)
	}
}

func TestIncidents_LongFaultDoesNotAbsorbOthers(t *testing.T) {
	if got := (Log{witnessOff, outage(1, 2), outage(600, 601)}).Incidents(); len(got) != 2 || len(got[0]) != 2 {
		t.Error(got)
	}
}

func TestObserve_FaultFoundAtStartHasNoKnownLength(t *testing.T) {
	c := health.Fail(health.DatastoreUnavailable, "", nil).Say("down").Do("look")
	c.Impact, c.Age = health.Unavailable, time.Minute
	o := Observation{Started: at(0), Now: at(1), Report: health.Report{c}, Record: &record.Record{}}
	in := Log{}.Observe(o).Incidents()[0]
	got := append(in.Story(o.Record, at(2)), in.Remedies(o.Report)...)
	if !slices.Equal(got, []string{"down: the datastore, for at least 2m0s so far", "look"}) {
		t.Errorf("%q", got)
	}
}

func TestObserve_StartOfK3sAloneIsNoIncident(t *testing.T) {
	for _, code := range []health.Code{healthcode.NodeNotReady, healthcode.KubernetesUnreachable} {
		overdue := health.Fail(code, "node1", nil).Say("not ready")
		overdue.Impact, overdue.Age = health.Attention, time.Minute
		starting := overdue.Wait("wait", "", "")

		for name, c := range map[string]struct {
			before    Log
			condition health.Condition
			recorded  bool
		}{
			"installation":         {nil, starting, false},
			"long after an outage": {Log{outage(0, 1)}, starting, false},
			"after an outage":      {Log{outage(0, 9)}, starting, true},
			"overdue":              {nil, overdue, true},
		} {
			l := c.before.Observe(Observation{Now: at(10), Report: health.Report{c.condition}, Record: &record.Record{}})
			if got := len(l) > len(c.before); got != c.recorded {
				t.Errorf("%s, %s: recorded: %t, want %t", code, name, got, c.recorded)
			}
		}
	}
}

func TestChanges_RestartOfThePrimaryIsNoTakeover(t *testing.T) {
	event := func(minute int, kind record.Kind, node string) record.Event {
		return record.Event{AtUnixMilli: at(minute).UnixMilli(), Kind: kind, Node: node}
	}

	for _, kind := range []record.Kind{record.Init, record.Promote, record.Force, record.Migrate, record.Alone} {
		r := &record.Record{History: []record.Event{
			event(0, kind, "a"), event(1, record.Pair, "b"), event(11, record.Promote, "a"), event(12, record.Promote, "b"),
		}}
		want := []string{"a resumed as the primary after a restart", "b became the primary"}
		if got := (Incident{outage(10, 20)}).changes(r); !slices.Equal(got, want) {
			t.Errorf("after %s: changes() = %q, want %q", kind, got, want)
		}
	}
}
