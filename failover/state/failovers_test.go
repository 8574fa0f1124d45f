package state

import (
	"testing"

	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
)

func TestCauseOf(t *testing.T) {
	promote := func(why string) record.Command { return record.Command{Kind: record.Promote, Node: "b", Why: why} }
	const relieved = "the primary asks to be relieved"
	for _, c := range []struct {
		command      record.Command
		relief, want string
	}{
		{promote("the primary's process is dead"), "", CauseProcess},
		// An earlier request doesn't count.
		{promote("the primary is silent"), "switchover", CauseSilence},
		{promote("the primary's PostgreSQL is not running"), "", CausePostgres},
		{promote(relieved), "switchover", CauseSwitchover},
		{promote(relieved), "its PostgreSQL has died", CausePostgres},
		{promote(relieved), "its PostgreSQL does not start", CausePostgres},
		{promote(relieved), "its PostgreSQL is not writable", CausePostgres},
		{promote(relieved), "its database is older than the standby's", CauseData},
		{promote(relieved), "its PostgreSQL does not answer queries", CausePostgres},
		{promote(relieved), "its database is damaged", CauseData},
		{promote(relieved), "its database is failing to load", CauseData},
		{promote(relieved), "its database is not the cluster's", CauseData},
		{promote(relieved), "its database is on another timeline", CauseData},
		{promote(relieved), "its database is older than the cluster's history", CauseData},
		{promote(relieved), "it may lack acknowledged writes", CauseData},
		{promote(relieved), "", CauseOther},
		{record.Command{Kind: record.Promote, Node: "a", Why: "this primary was restarted"}, "", CauseRestart},
		{record.Command{Kind: record.Force, Node: "b", Why: "an operator forced it"}, "", CauseForced},
	} {
		if got := CauseOf(c.command, "a", c.relief); got != c.want {
			t.Errorf("%s %q, relief %q: %s, want %s", c.command.Kind, c.command.Why, c.relief, got, c.want)
		}
	}
}

// An epoch counts once, when it is in the record, and only on the node that proposed it, even if
// the outcome was unknown at first.
func TestFailovers_CountsRecordedEpochOnce(t *testing.T) {
	var f Failovers
	f.Proposed(2, CauseSilence, "")
	f.countRecorded(recordtest.Paired(), "b") // still epoch 1
	if n := f.ByCause()[CauseSilence]; n != 0 {
		t.Fatalf("counted %d before it was recorded", n)
	}
	f.countRecorded(recordtest.FailedOver(), "b")
	f.countRecorded(recordtest.FailedOver(), "b")
	if n := f.ByCause()[CauseSilence]; n != 1 {
		t.Errorf("counted %d", n)
	}
	f.Proposed(2, CauseForced, "")
	f.countRecorded(recordtest.FailedOver(), "a") // it is b's
	if n := f.ByCause()[CauseForced]; n != 0 {
		t.Errorf("counted %d of the other node's epochs", n)
	}
	if len(f.ByCause()) != len(causes) {
		t.Errorf("%d causes have a count, of %d", len(f.ByCause()), len(causes))
	}
}
