package state

import (
	"context"
	"errors"
	"testing"

	"kineshim/postgres"
)

func TestPromotionsKeepFailing_OnlyAfterFailuresInARow(t *testing.T) {
	fails := func(f *fixture) { f.PromotionEnded(postgres.ErrUnknownOutcome, f.Now) }
	isRefused := func(f *fixture) { f.PromotionEnded(postgres.ErrNotFrozen, f.Now) }
	crashes := func(f *fixture) { f.PromotionEnded(nil, f.Now) }
	isStopped := func(f *fixture) {
		f.PromotionEnded(nil, f.Now)
		f.Run.Stopping = true
	}
	hangs := func(f *fixture) {
		isStopped(f)
		f.Primary.WritesFailingSince = f.Now
	}
	timesOut := func(f *fixture) {
		f.PromotionEnded(errors.Join(postgres.ErrUnknownOutcome, context.DeadlineExceeded), f.Now)
	}
	streams := func(f *fixture) {
		f.UpstreamChanged(Following, f.Now)
		f.Observed(postgres.Observation{InRecovery: true, WalReceiver: postgres.WalReceiver{Status: "streaming"}},
			f.Now, f.Now)
	}
	passes := func(f *fixture) {
		f.PromotionEnded(nil, f.Now)
		f.Primary.Catalogs.End(nil, f.Now)
	}
	crashesLater := func(f *fixture) {
		f.PromotionEnded(nil, f.Now)
		f.wait(promotionTrial)
	}
	repairs := func(f *fixture) { f.RepairEnded() }
	type starts []func(*fixture)
	for name, c := range map[string]struct {
		starts
		want bool
	}{
		"failures and crashes": {starts{fails, crashes, hangs}, true},
		"unrelated crashes":    {starts{crashesLater, crashesLater, crashesLater}, false},
		"a long replay":        {starts{timesOut, timesOut, timesOut}, false},
		"a standby since":      {starts{fails, fails, fails, streams}, false},
		"quick switchovers":    {starts{isStopped, isStopped, isStopped}, false},
		"never requested":      {starts{isRefused, isRefused, isRefused}, false},
		"a check in between":   {starts{fails, crashes, passes, crashes}, false},
		"after the repair":     {starts{fails, fails, fails, repairs}, false},
	} {
		f := serving()
		for _, run := range c.starts {
			f.PostgresStarted(f.Now)
			run(f)
			f.PostgresExited(f.Now)
		}
		if got := f.PromotionsKeepFailing(); got != c.want {
			t.Errorf("%s: %t", name, got)
		}
	}
}
