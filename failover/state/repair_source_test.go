package state

import (
	"errors"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
	"kineshim/postgres"
	pb "kineshim/proto"
)

func serving() *fixture {
	f := newFixture("a", recordtest.Solo())
	f.Run.Up, f.Primary.Epoch, f.Primary.Session.Engine = true, 1, true
	return f
}

// hears takes the standby's report of a finding in one file.
func (f *fixture) hears(scope string, i *pb.Integrity) {
	i.DamageScope = scope
	i.Findings = []*pb.Finding{{Scope: scope, Check: "file_scrub", Database: "shop", File: "base/1/2"}}
	f.Peer.Last = &pb.NodeState{DataComplete: true, DataDamaged: true, Integrity: i}
	f.Note(&f.Env)
}

func (f *fixture) wantObstacle(t *testing.T, when, want string) {
	t.Helper()
	f.Note(&f.Env)
	if got, _ := f.RepairObstacle(f.Now); got != want {
		t.Errorf("%s: the obstacle is %q, want %q", when, got, want)
	}
}

func TestSource_PassesAScrubThatBeganAfterTheFinding(t *testing.T) {
	f := serving()
	f.Scrubs.ScrubBy(f.Now)
	earlier, _ := f.BeginScrub(f.Now)
	f.hears("files", &pb.Integrity{})
	if !f.ScrubMustStop(earlier.Pace, f.Now) {
		t.Error("the repair waits for a scrub that can't count")
	}
	f.EndScrub(earlier, damage.Report{}, f.Now, f.Now)
	f.wantObstacle(t, "after the earlier scrub", pb.RepairChecking)

	q, ok := f.BeginScrub(f.Now)
	if !ok || q.Covers != damage.OwnDatabases || q.Pace != damage.Urgent {
		t.Fatalf("the next scrub: %+v, %v", q, ok)
	}
	f.EndScrub(q, damage.Report{OwnErr: errors.New("timeout")}, f.Now, f.Now)
	f.wantObstacle(t, "after a scrub without a result", pb.RepairUnverified)
	f.wait(scrubRetry)
	if q, _ = f.BeginScrub(f.Now); q.Covers != damage.OwnDatabases {
		t.Errorf("the repair now waits for the applications' databases: %+v", q)
	}
	f.EndScrub(q, damage.Report{}, f.Now, f.Now)
	f.wantObstacle(t, "after one that passed", "")
	if q, ok = f.BeginScrub(f.Now); !ok || q.Covers != damage.Everything {
		t.Errorf("the rest isn't scrubbed: %+v, %v", q, ok)
	}
	f.wait(sourceScrubValidFor)
	f.wantObstacle(t, "much later", pb.RepairChecking)
}

func TestSource_ReplacesWrongKeysEvenIfItsScrubCannotFinish(t *testing.T) {
	f := serving()
	f.hears("keys", &pb.Integrity{})
	f.wantObstacle(t, "before the scrub", pb.RepairChecking)
	f.scrubs(0, errors.New("timeout"))
	f.wantObstacle(t, "after it", "")
}

func TestSource_IsScrubbedBeforeItReplacesLostWrites(t *testing.T) {
	for name, scrubErr := range map[string]error{"passed": nil, "had no result": errors.New("timeout")} {
		f := serving()
		if why := f.unfitAsSource(&pb.BeginRebuildRequest{}, f.Now); why != "" {
			t.Errorf("a rebuild without lost writes is refused: %s", why)
		}
		request := &pb.BeginRebuildRequest{LostWrites: true}
		if f.unfitAsSource(request, f.Now) == "" {
			t.Error("the rebuild is permitted before the scrub")
		}
		f.scrubs(0, scrubErr)
		if why := f.unfitAsSource(request, f.Now); why != "" {
			t.Errorf("the scrub %s, and the rebuild is refused: %s", name, why)
		}
	}
}

func TestReindexDue_AfterATakeoverOrADamagedClone(t *testing.T) {
	for name, c := range map[string]struct {
		scope                   string
		repaired, verified      int64
		wasPrimary, damagedHere bool
		table                   bool
		places                  int
	}{
		"a standby that was never promoted": {scope: "files", verified: 5},
		"the last clone passed a scrub":     {scope: "files", repaired: 4, verified: 5},
		"the last clone was damaged":        {scope: "files", repaired: 4, table: true, places: 1},
		"only in an application":            {scope: "applications", repaired: 4, places: 1},
		"a former primary":                  {scope: "applications", wasPrimary: true, places: 1},
		"our own files are damaged here":    {scope: "applications", wasPrimary: true, damagedHere: true},
	} {
		f := serving()
		if c.wasPrimary {
			f.Record.Forks = append(f.Record.Forks, record.Fork{Primary: "b"})
		}
		if c.damagedHere {
			f.SetVerdict(damage.Verdict{{Scope: damage.Files}})
		}
		f.hears(c.scope, &pb.Integrity{RepairedUnixMilli: c.repaired, VerifiedUnixMilli: c.verified})
		due := f.ReindexDue(f.Now)
		if due.Table != c.table || len(due.Places) != c.places {
			t.Errorf("%s: %+v", name, due)
		}
		f.EndReindex(due, nil, f.Now)
		f.Note(&f.Env)
		if again := f.ReindexDue(f.Now); !again.Empty() {
			t.Errorf("%s: due a second time: %+v", name, again)
		}
	}
}

func TestReindex_FailureDelaysOnlyRepairsThatCanWait(t *testing.T) {
	for scope, want := range map[string]string{"applications": pb.RepairReindexFailed, "files": ""} {
		f := serving()
		f.hears(scope, &pb.Integrity{RepairedUnixMilli: 4})
		if f.scrubs(0, nil) {
			t.Error("a scrub runs before the indexes are rebuilt")
		}
		f.EndReindex(f.ReindexDue(f.Now), errors.New("no space"), f.Now)
		f.scrubs(time.Second, nil)
		f.wantObstacle(t, scope, want)
		f.RetryRepairs()
		if f.ReindexDue(f.Now).Empty() {
			t.Errorf("%s: shimctl verify doesn't retry it", scope)
		}
	}
}

func TestReindexDue_AfterAPassingFaultOfAPrimary(t *testing.T) {
	for epoch, want := range []int{0, 1} {
		f := serving()
		f.Postgres.Data.Promotion.Epoch = uint64(epoch)
		f.ReindexWithdrawn(damage.Verdict{{Database: "shop", File: "base/1/2"}})
		if due := f.ReindexDue(f.Now); len(due.Places) != want {
			t.Errorf("promoted in epoch %d: %+v", epoch, due)
		}
	}
}

func TestDuplicateKeys_AreReportedUntilARebuildPasses(t *testing.T) {
	f := serving()
	f.hears("applications", &pb.Integrity{RepairedUnixMilli: 4})
	due := f.ReindexDue(f.Now)

	f.EndReindex(due, damage.Unverifiable{Cause: errors.New("missing locale")}, f.Now)
	if err := f.DuplicateKeys(); err != nil {
		t.Errorf("another failure counts as duplicate keys: %v", err)
	}

	for _, result := range []error{postgres.ErrDuplicateKeys, nil} {
		f.Scrubs.Due = f.Now.Add(time.Hour)
		f.EndReindex(due, result, f.Now)
		f.EndReindex(due, errors.New("lock timeout"), f.Now)
		if err := f.DuplicateKeys(); !errors.Is(err, result) || f.Scrubs.Due.After(f.Now) {
			t.Errorf("after %v: DuplicateKeys() = %v, and the next scrub is at %v", result, err, f.Scrubs.Due)
		}
	}
}

func TestDuplicateKeys_EachPromotionReadsThemBeforeAScrub(t *testing.T) {
	f := serving()
	f.EndReindex(f.ReindexDue(f.Now), postgres.ErrDuplicateKeys, f.Now)

	f.Promoted(f.Primary.Epoch+1, 9, 0)
	due := f.ReindexDue(f.Now)
	f.Scrubs.Due = f.Now
	if _, begins := f.BeginScrub(f.Now); begins || !due.Duplicates {
		t.Fatalf("a scrub begins: %t, and %+v is due; want the rebuild first", begins, due)
	}

	f.Scrubs.Due = f.Now.Add(time.Hour)
	f.EndReindex(due, postgres.ErrDuplicateKeys, f.Now)
	if f.DuplicateKeys() == nil || f.Scrubs.Due.After(f.Now) {
		t.Errorf("DuplicateKeys() = %v, and the next scrub is at %v; want both at once", f.DuplicateKeys(), f.Scrubs.Due)
	}

	later := f.Now.Add(time.Hour)
	f.EndReindex(f.ReindexDue(later), nil, later)
	if due := f.ReindexDue(later); f.DuplicateKeys() != nil || !due.Empty() {
		t.Errorf("after a success, DuplicateKeys() = %v, and %+v is due", f.DuplicateKeys(), due)
	}
}
