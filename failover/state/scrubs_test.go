package state

import (
	"errors"
	"testing"
	"time"

	"kineshim/internal/damage"
)

// scrubs runs a scrub with the result if one begins after the pause.
func (f *fixture) scrubs(pause time.Duration, result error) bool {
	f.Now = f.Now.Add(pause)
	q, ok := f.BeginScrub(f.Now)
	if ok {
		f.EndScrub(q, damage.Report{OwnErr: result}, f.Now, f.Now)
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

func TestScrubs_AreUnpacedOnlyIfConfiguredAndRequested(t *testing.T) {
	for unpaced, requestedPace := range map[bool]damage.Pace{false: damage.Gentle, true: damage.Urgent} {
		f := streaming()
		f.UnpacedScrubs = unpaced
		begin := func(which string, want damage.Pace) damage.Request {
			t.Helper()
			q, due := f.BeginScrub(f.Now)
			if got := f.ReadingPace(q.Pace); !due || got != want {
				t.Errorf("UnpacedScrubs %t, %s scrub: due %t, pace %d; want pace %d", unpaced, which, due, got, want)
			}
			return q
		}

		f.Scrubs.Request(f.Now)
		begin("requested", requestedPace)
		f.Scrubs.GaveWay(f.Now)
		f.EndScrub(begin("repeated", requestedPace), damage.Report{}, f.Now, f.Now)

		f.Now = f.Now.Add(scrubEvery)
		begin("daily", damage.Gentle)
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

func TestScrubs_ThatNeedAnOperatorAreNotRetriedEarly(t *testing.T) {
	f := streaming()
	f.Scrubs.ScrubBy(f.Now)
	f.scrubs(0, damage.Unverifiable{Cause: errors.New("no locale"), Remedy: "install it"})
	if f.Scrubs.Failure != "no locale" || f.Scrubs.Remedy != "install it" || f.scrubs(scrubEvery-time.Second, nil) {
		t.Errorf("%+v", f.Scrubs)
	}
}
