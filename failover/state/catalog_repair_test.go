package state

import (
	"errors"
	"testing"
	"time"

	"kineshim/internal/damage"
	"kineshim/postgres"
)

func justPromoted() *fixture {
	f := serving()
	f.PromotionEnded(nil, f.Now)
	return f
}

func (f *fixture) wantCatalogRepair(t *testing.T, when string, want bool) {
	t.Helper()
	f.Note(&f.Env)
	if got := f.CatalogRepairDue(f.Now); got != want {
		t.Errorf("%s: CatalogRepairDue() = %t, want %t", when, got, want)
	}
}

func TestCatalogRepair_NeedsASymptom(t *testing.T) {
	f := justPromoted()
	f.Scrubs.ScrubBy(f.Now)
	if !f.scrubs(0, nil) {
		t.Error("a healthy promotion delays the scrub")
	}
	f.wait(time.Hour)
	f.wantCatalogRepair(t, "after a healthy promotion", false)

	f.EngineFailed = true
	f.wantCatalogRepair(t, "after a failure of the engine", true)

	f = serving()
	f.PromotionEnded(postgres.ErrUnknownOutcome, f.Now)
	f.PromotionEnded(nil, f.Now)
	f.wantCatalogRepair(t, "after a failed promotion", true)
}

func TestCatalogRepair_IgnoresSymptomsInRecovery(t *testing.T) {
	f := justPromoted()
	f.PostgresStarted(f.Now)
	if f.Primary.SuspectCatalogs(f.Now) {
		t.Error("a standby's finding is deferred")
	}

	f.PromotionEnded(nil, f.Now)
	f.wantCatalogRepair(t, "after the promotion", false)
}

func TestCatalogRepair_IsRetriedUntilItPasses(t *testing.T) {
	f := justPromoted()
	repair := &f.Primary.Catalogs
	f.Primary.SuspectCatalogs(f.Now)

	f.Requests.SwitchTo = "b"
	f.wantCatalogRepair(t, "during a switchover", false)
	f.Requests.SwitchTo = ""

	repair.End(errors.New("lock timeout"), f.Now)
	f.wantCatalogRepair(t, "right after a failure", false)
	f.wait(catalogRepairRetry)
	f.wantCatalogRepair(t, "after the pause", true)

	f.PostgresExited(f.Now)
	f.wantCatalogRepair(t, "without PostgreSQL", false)
	f.PostgresStarted(f.Now)
	f.PromotionEnded(nil, f.Now)
	f.wantCatalogRepair(t, "after the next promotion", true)

	repair.End(nil, f.Now)
	if !f.Primary.SuspectCatalogs(f.Now) {
		t.Error("a lookup counts although it may have failed before the repair")
	}
	f.wantCatalogRepair(t, "after it has passed", false)
}

func TestCatalogRepair_EveryWaitEnds(t *testing.T) {
	for name, outcome := range map[string]func(*fixture){
		"passes": func(f *fixture) {
			f.Primary.Catalogs.End(nil, f.Now)
			f.wait(lateErrorWithin)
		},
		"keeps failing": func(f *fixture) {
			for range awaitedCatalogRepairs {
				f.Primary.Catalogs.End(errors.New("damaged"), f.Now)
			}
		},
		"hangs while the symptoms continue": func(f *fixture) {
			f.wait(CatalogRepairTimeout / 2)
			f.Primary.SuspectCatalogs(f.Now)
			f.wait(CatalogRepairTimeout / 2)
		},
	} {
		f := justPromoted()
		f.Scrubs.ScrubBy(f.Now)
		if !f.Primary.SuspectCatalogs(f.Now) || f.scrubs(0, nil) || !f.ScrubMustStop(damage.Gentle, f.Now) {
			t.Fatal("a finding or a scrub precedes the repair")
		}

		outcome(f)
		if f.Primary.SuspectCatalogs(f.Now) || !f.scrubs(0, nil) {
			t.Errorf("a finding or a scrub still waits for a repair that %s", name)
		}
	}
}
