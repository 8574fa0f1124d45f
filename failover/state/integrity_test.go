package state

import (
	"errors"
	"testing"
	"time"

	"kineshim/failover/postgres"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	pb "kineshim/proto"
)

func TestExtent_LacksOnlyWhatItHasReplayed(t *testing.T) {
	other := Extent{Row: 10, Access: 3, LSN: 500}
	for name, c := range map[string]struct {
		own      Extent
		other    Extent
		replayed record.LSN
		want     bool
	}{
		"equal":                    {Extent{Row: 10, Access: 3}, other, 500, false},
		"further":                  {Extent{Row: 12, Access: 4}, other, 600, false},
		"rows lost":                {Extent{Row: 9, Access: 3}, other, 500, true},
		"users lost":               {Extent{Row: 10, Access: 2}, other, 500, true},
		"replay is behind":         {Extent{Row: 9, Access: 3}, other, 499, false},
		"the other one is unknown": {Extent{}, Extent{Row: 10}, 500, false},
	} {
		if got := c.own.Lacks(c.other, c.replayed); got != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}

// scrubs runs a scrub with the result if one begins after the pause.
func (f *fixture) scrubs(pause time.Duration, result error) bool {
	f.Now = f.Now.Add(pause)
	pace, ok := f.BeginScrub(f.Now)
	if ok {
		f.Scrubs.End(pace, result, f.Now, f.Now)
	}
	return ok
}

func TestScrubs_AfterEachStartAndThenDaily(t *testing.T) {
	f := streaming()
	f.Scrubs.ScrubBy(f.Now.Add(scrubAfterStart))
	if f.scrubs(0, nil) || !f.scrubs(scrubAfterStart, nil) {
		t.Error("no scrub shortly after the start")
	}
	if f.scrubs(scrubEvery-time.Second, nil) || !f.scrubs(time.Second, errors.New("timeout")) {
		t.Error("no scrub a day later")
	}
	if f.Scrubs.Failure != "timeout" || !f.scrubs(scrubRetry, nil) || f.Scrubs.Failure != "" {
		t.Errorf("a scrub that couldn't finish isn't repeated: %+v", f.Scrubs)
	}
}

func TestScrubs_SymptomsThatNoScrubConfirmsAreRateLimited(t *testing.T) {
	f := streaming()
	if !f.Suspect(f.Now) || !f.scrubs(0, nil) {
		t.Fatal("a symptom doesn't start a scrub")
	}
	if f.Suspect(f.Now); f.scrubs(urgentPause-time.Second, nil) || !f.scrubs(time.Second, nil) {
		t.Error("the next symptom's scrub doesn't follow the pause")
	}
}

func TestScrubbedAsPrimary_NeedsAnUrgentScrubInThisSession(t *testing.T) {
	f := streaming()
	if f.Suspect(f.Now); !f.scrubs(0, nil) {
		t.Fatal("the standby doesn't scrub")
	}
	f.Primary.Session.Engine = true
	if f.scrubbedAsPrimary(f.Now) {
		t.Error("a scrub as the standby counts")
	}
	if !f.scrubs(0, errors.New("timeout")) || !f.scrubbedAsPrimary(f.Now) {
		t.Error("no scrub has started, or one without a verdict blocks the repair")
	}
}

func TestDamaged_KeepsTheWorstFinding(t *testing.T) {
	var p Postgres
	keys := damage.Finding{Scope: damage.Keys, What: "digest"}
	if !p.Damaged(damage.Finding{Scope: damage.Applications}) || !p.Damaged(keys) ||
		p.Damaged(damage.Finding{Scope: damage.Files}) || p.Data.Damage != keys || p.DamageFound != 1 {
		t.Errorf("%+v, found %d times", p.Data.Damage, p.DamageFound)
	}
}

func TestRepaired_PausesClonesThatKeepBeingDamaged(t *testing.T) {
	f := streaming()
	backoff := func() bool { return f.localInput(&f.Env).CloneBackoff }
	f.Repaired(postgres.Repair{}, f.Now)
	f.scrubs(0, nil)
	if f.Repaired(postgres.Repair{}, f.Now); backoff() {
		t.Error("it pauses although the last clone was intact")
	}
	if f.Repaired(postgres.Repair{}, f.Now); !backoff() {
		t.Error("it clones again and again")
	}
}

func TestReindexDue_OnceForEachDamagedClone(t *testing.T) {
	for name, c := range map[string]struct {
		scope                         string
		repaired, verified, reindexed int64
		want                          bool
	}{
		"the first damage":               {"files", 0, 5, 0, false},
		"the last clone passed a scrub":  {"files", 4, 5, 0, false},
		"the last clone was damaged":     {"files", 4, 0, 0, true},
		"already rebuilt for that clone": {"files", 4, 0, 4, false},
		"rebuilt for an earlier clone":   {"keys", 6, 0, 4, true},
		"only applications are damaged":  {"applications", 4, 0, 0, false},
	} {
		f := newFixture("a", recordtest.Solo())
		f.Primary.Session.Engine, f.Primary.ReindexedFor = true, c.reindexed
		f.Peer.Last = &pb.NodeState{DataDamaged: true, Integrity: &pb.Integrity{
			DamageScope: c.scope, RepairedUnixMilli: c.repaired, VerifiedUnixMilli: c.verified,
		}}
		if got := f.ReindexDue(); got != c.want {
			t.Errorf("%s: got %v", name, got)
		}
	}
}
