package state

import (
	"errors"
	"testing"
	"testing/synctest"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
)

func TestCatalogCheck_FollowsEachPromotionUntilItPasses(t *testing.T) {
	f := serving()
	f.Primary.Session.Engine = false
	check := &f.Primary.Catalogs
	expect := func(when string, want bool) {
		t.Helper()
		if got := f.CatalogCheckDue(f.Now); got != want {
			t.Errorf("%s: due is %t", when, got)
		}
	}
	check.Plan(f.Now)
	expect("right after the promotion", false)
	f.Primary.Setup.Last = &pgconn.PgError{Code: "3D000"}
	expect("after a refused login", true)
	f.Primary.Setup.Last = nil
	f.Now = f.Now.Add(catalogCheckAfter)
	expect("after the delay", true)

	f.Requests.SwitchTo = "b"
	expect("during a switchover", false)
	f.Requests.SwitchTo = ""

	check.End(*check, errors.New("lock timeout"), f.Now)
	expect("right after a failure", false)
	f.Now = f.Now.Add(catalogCheckRetry)
	expect("after the pause", true)

	running := *check
	f.PostgresExited(f.Now)
	expect("without PostgreSQL", false)
	check.Plan(f.Now)
	f.Now = f.Now.Add(catalogCheckAfter)
	check.End(running, nil, f.Now)
	expect("after the result for an earlier promotion", true)
	check.End(*check, nil, f.Now)
	expect("after it has passed", false)
}

func TestCatalogCheck_DelaysScrubsForSomeAttempts(t *testing.T) {
	f := serving()
	f.Scrubs.ScrubBy(f.Now)
	f.Primary.Catalogs.Plan(f.Now)
	for attempt := range awaitedAttempts {
		if f.scrubs(0, nil) || !f.ScrubMustStop(damage.Gentle, f.Now) {
			t.Errorf("a scrub runs after %d attempts", attempt)
		}
		f.Primary.Catalogs.End(f.Primary.Catalogs, errors.New("damaged"), f.Now)
	}
	if !f.scrubs(0, nil) {
		t.Error("a failing check prevents scrubs")
	}
}

func TestCatalogCheck_DelaysOnlyFindingsThatMarksCanCause(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		confirmed := func(err error) error {
			return damage.FoundBy(damage.TableEnd, damage.Confirm(t.Context(), damage.Keys, func() error { return err }))
		}
		lookup := confirmed(&pgconn.PgError{Code: "XX000"})
		now := time.Now()
		var p Primary
		if p.MarksMayExplain(lookup, now) {
			t.Error("a standby's finding is delayed")
		}
		p.Promoting = true
		if !p.MarksMayExplain(lookup, now) {
			t.Error("a failed lookup counts during the promotion")
		}
		p.PromotionEnded(nil, now)
		for _, err := range []error{&pgconn.PgError{Code: "XX001"}, damage.Short("row 7"), damage.Mismatch("digest")} {
			if p.MarksMayExplain(confirmed(err), now) {
				t.Errorf("%v is delayed", err)
			}
		}
		if !p.MarksMayExplain(lookup, now) {
			t.Error("a failed lookup counts before the check")
		}
		p.Catalogs.End(p.Catalogs, nil, now)
		if !p.MarksMayExplain(lookup, now) {
			t.Error("a lookup counts although it may have failed before the repair")
		}
		if p.MarksMayExplain(lookup, now.Add(lateErrorWithin)) || damage.In(lookup).Check != damage.TableEnd {
			t.Error("a failed lookup doesn't count after the check")
		}
	})
}
