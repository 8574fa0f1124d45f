package words

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// cmd/shimctl's generated outages cover the combinations. These are the times, and each application's own steps.

func lostWith(applications ...observed.PinnedApplication) observed.PinnedPods {
	now := time.Date(2027, 1, 8, 17, 15, 0, 0, time.Local)
	return observed.PinnedPods{
		Down: []observed.DownServer{{Name: "node1", Silent: true}}, Survivor: "node2", Applications: applications,
		Now: now, SilentSince: now.Add(-time.Minute), ConfirmedSince: now,
	}
}

func sayPinned(p observed.PinnedPods, forecast ...healthcode.Recovery) health.Condition {
	return Say(health.Report{
		health.Fail(healthcode.PodsPinned, "", p),
		health.Pass(healthcode.VolumeRecoveryUnready, "node2").With(healthcode.Recoveries, forecast),
	})[0]
}

func TestPinnedPods_RecoveryStartsAfterEveryWait(t *testing.T) {
	for name, c := range map[string]struct {
		afterReboot   bool
		holdOff, want time.Duration
	}{
		"a crash":             {want: 4 * time.Minute},
		"the window's reboot": {afterReboot: true, want: 15 * time.Minute},
		"a longer hold-off":   {holdOff: 9 * time.Minute, want: 9 * time.Minute},
	} {
		p := lostWith(observed.PinnedApplication{Name: "shop/wiki", OptedIn: true})
		p.Stopped, p.HoldOffEnds = c.afterReboot, p.Now.Add(c.holdOff)

		got := sayPinned(p, healthcode.Recovery{Application: "shop/wiki", AfterReboot: c.afterReboot})
		want := "wait: recovery starts at " + p.Now.Add(c.want).Format("15:04 MST") + ", from the last backup"
		if fate := got.Get(healthcode.Plans)[0].Fate; fate != want || !got.Waiting {
			t.Errorf("%s: the fate is %q, and Waiting %v; want %q, and true", name, fate, got.Waiting, want)
		}
	}
}

func TestPinnedPods_EachApplicationHasItsOwnRestore(t *testing.T) {
	p := lostWith()
	for _, name := range []string{"shop/till", "shop/wiki"} {
		claim := observed.PinnedClaim{Ref: name + "-data", BackupAt: p.Now.Add(-3 * time.Hour)}
		p.Applications = append(p.Applications, observed.PinnedApplication{Name: name, Claims: []observed.PinnedClaim{claim}})
	}

	c := sayPinned(p)
	want := []string{"after node off, to restore the last backup (3 h ago) and lose later changes, " +
		"on node2: sudo shimctl volumes restore shop/wiki-data"}
	if got := c.Get(healthcode.Plans)[0].Alone["shop/wiki"]; !slices.Equal(got, want) || c.Waiting {
		t.Errorf("the steps are %q, and Waiting %v; want %q, and false", got, c.Waiting, want)
	}
}

func TestPinnedPods_OwnRestoreOfManyClaimsSparesOtherApplications(t *testing.T) {
	p := lostWith(observed.PinnedApplication{Name: "monitoring/grafana"})
	for _, claim := range []string{"dashboards", "database", "plugins", "sessions"} {
		p.Applications[0].Claims = append(p.Applications[0].Claims,
			observed.PinnedClaim{Ref: "monitoring/kube-prometheus-stack-grafana-" + claim, BackupAt: p.Now})
	}

	step := sayPinned(p).Get(healthcode.Plans)[0].Alone["monitoring/grafana"][0]
	if strings.Count(step, "monitoring/") != 4 || strings.Contains(step, "--server") {
		t.Errorf("the step is %q, want one that names the four claims", step)
	}
}

func TestPinnedPods_ReportOfManyApplicationsFitsTheTransport(t *testing.T) {
	const limit = 256 << 10 // half of transport.maxReport

	p := lostWith()
	for i := range health.MaxItems {
		name := fmt.Sprintf("%s/%060d", strings.Repeat("n", 63), i)
		p.Applications = append(p.Applications, observed.PinnedApplication{Name: name, Claims: []observed.PinnedClaim{
			{Ref: name + "-a", BackupAt: p.Now}, {Ref: name + "-b", BackupAt: p.Now}, {Ref: name + "-c"},
		}})
	}

	if size := len(health.Report{sayPinned(p)}.Encode("")); size > limit {
		t.Errorf("the report has %d bytes, want at most %d", size, limit)
	}
}

func TestRecoveryForecast_AdvisesOptingOutOnlyIfThatIsHarmless(t *testing.T) {
	for name, c := range map[string]struct{ silent, needsBackup, optsOut bool }{
		"an outage":   {silent: true},
		"a new claim": {needsBackup: true},
		"an obstacle": {optsOut: true},
	} {
		got := SayOne(health.Fail(healthcode.VolumeRecoveryUnready, "node2", observed.RecoveryForecast{
			OtherIsSilent: c.silent, Obstacles: []observed.RecoveryObstacle{{NeedsBackup: c.needsBackup}},
		}))
		if strings.Contains(strings.Join(got.Remedy, "\n"), "kineshim/recover=off") != c.optsOut {
			t.Errorf("%s: the remedy is %q", name, got.Remedy)
		}
	}
}
