package recovery

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/volumes"
)

// expectForecast checks the only tenant's. An obstacle must contain want, and "" stands for a promise.
func (s *site) expectForecast(when, want string, wantDue bool) {
	s.t.Helper()
	report, due := s.watch()
	c := report.Get(healthcode.VolumeRecoveryUnready, "")
	if len(c.Get(healthcode.Recoveries)) != 1 {
		s.t.Fatalf("%s: the forecast is %+v, want one application", when, c)
	}

	got := c.Get(healthcode.Recoveries)[0].Obstacle
	if !strings.Contains(got, want) || (got == "") != (want == "") || due != wantDue {
		s.t.Errorf("%s: the obstacle is %q, and due is %t; want %q and %t", when, got, due, want, wantDue)
	}
}

// lose backs up the tenants, and lets node1 have been silent ever since.
func (s *site) lose(silent time.Duration) {
	s.silent = silent
	for _, one := range s.tenants {
		one.backedUp = time.Now().Add(-silent)
	}
}

func TestWatch_CountsThePowerSwitchOnlyForAnExclusivePod(t *testing.T) {
	const waits = "waits for shimctl node off node1"
	s := newSite(t, "films")
	films := s.tenants[0]

	films.writesNFS = true
	s.expectForecast("without a switch", waits, false)
	s.hasSwitch = true
	s.expectForecast("with a switch", "with the annotation kineshim/kind: exclusive", false)
	films.isExclusive = true
	s.expectForecast("after following that advice", "", false)

	films.trouble = tooLarge
	s.expectForecast("with an obstacle that proof doesn't end", "free space", false)
	films.trouble, s.switchFails = noTrouble, true
	s.expectForecast("with a broken switch", waits, false)
	s.hasSwitch, s.switchFails = false, false
	s.expectForecast("exclusive, without a switch", waits, false)

	s.hasSwitch = true
	s.lose(time.Minute)
	s.expectForecast("before the cut", "", false)
	s.lose(healthcode.RecoveryAfter)
	s.expectForecast("after a failed cut", waits, false)
	s.off = true
	s.expectForecast("after the cut", "", true)
}

func TestWatch_CountsTheKubeletsThreshold(t *testing.T) {
	s := newSite(t, "wiki")
	s.expectForecast("without collection", "", false)

	s.gcPercent = 1 // any disk is that full
	s.expectForecast("above the threshold", "its kubelet may delete the image", false)

	s.lose(healthcode.RecoveryAfter)
	s.expectForecast("after a loss, when an attempt costs nothing", "", true)
}

func TestRecoverer_AddCollectionSumsTheDownloads(t *testing.T) {
	s := newSite(t, "films", "photos", "wiki")
	disk, err := volumes.DiskOf(s.dir)
	s.check(err)
	if disk.Free < disk.Total/10 {
		t.Skip("the disk is nearly full")
	}
	s.gcPercent = 100 - disk.Free*100/disk.Total/2 // half of the free space may be used

	r := s.recoverer()
	obstructed := func(change func(facts)) (names []string) {
		f, err := r.observe(t.Context())
		s.check(err)
		for name, percentOfFree := range map[string]int64{"films": 40, "photos": 30, "wiki": 0} {
			f.catalog[name].Last.Bytes = disk.Free / 100 * percentOfFree
		}
		change(f)

		all := f.candidates()
		s.check(r.addCollection(t.Context(), f, all))
		for _, c := range all {
			if c.Obstacle != "" {
				names = append(names, c.Workloads...)
			}
		}
		return names
	}

	for name, test := range map[string]struct {
		change func(facts)
		want   string
	}{
		"each would fit alone": {func(facts) {}, "[shop/films]"},
		"sparse files":         {func(f facts) { f.catalog["films"].Last.DiskBytes = 1 }, "[]"},
		"another disk":         {func(f facts) { f.volumes[0].Path = "/proc/films" }, "[]"},
		"the image is in use": {func(f facts) {
			other := (&tenant{name: "other"}).pod()
			other.Spec.NodeName = "node2"
			f.cluster.Pods = append(f.cluster.Pods, other)
		}, "[]"},
	} {
		if got := fmt.Sprint(obstructed(test.change)); got != test.want {
			t.Errorf("%s: %s have an obstacle, want %s", name, got, test.want)
		}
	}

	r.Collection = func(context.Context, string) (string, int64) { return "/dev/null/images", 85 }
	f, err := r.observe(t.Context())
	s.check(err)
	if r.addCollection(t.Context(), f, f.candidates()) == nil {
		t.Error("a disk that can't be measured is no error")
	}
}

func TestFreeWithoutCollection_IsTheKubeletsBoundary(t *testing.T) {
	for _, total := range []int64{1000, 31_999_999_999} {
		collects := func(free int64) bool { return 100-free*100/total >= 85 }
		if free := freeWithoutCollection(total, 85); collects(free) || !collects(free-1) {
			t.Errorf("freeWithoutCollection(%d, 85) = %d, which isn't the boundary", total, free)
		}
	}
}

func TestRecovered_KeepsTheLatestInALongList(t *testing.T) {
	var all []volumes.Volume
	known := volumes.Catalog{}
	for i := range 30 {
		v := volumes.Volume{Namespace: "shop", Name: fmt.Sprint("data", i), UID: fmt.Sprint(i)}
		at := time.Now().Add(time.Duration(i-30) * time.Minute)
		all = append(all, v)
		known[v.UID] = volumes.Entry{Source: volumes.Source{Server: "node2"}, Origin: volumes.Origin{At: at, LastAlive: at}}
	}

	got := recovered("node2", all, known, facts{}).Params.(observed.RecoveredVolumes).Claims[0]
	if got.Ref != "shop/data29" {
		t.Errorf("the first claim is %+v, want the latest recovery", got)
	}
}

// obstaclesIn returns none for a forecast that passes.
func obstaclesIn(forecast health.Condition) []observed.RecoveryObstacle {
	p, _ := forecast.Params.(observed.RecoveryForecast)
	return p.Obstacles
}

func TestWatch_PromisesARecoveryDespiteARemark(t *testing.T) {
	s := newSite(t, "wiki")
	r := s.recoverer()
	got := r.forecastOf(facts{}, []prospect{{Workloads: []string{"shop/wiki"}, remarks: []string{"one", "two"}}})

	want := []healthcode.Recovery{{Application: "shop/wiki", Remark: "one; two"}}
	if !slices.Equal(got.Get(healthcode.Recoveries), want) || got.Fails() {
		t.Errorf("the forecast is %+v, want %v without an obstacle", got, want)
	}
}

func TestWatch_SaysWhenAFailedAttemptIsRepeated(t *testing.T) {
	c := recoverable().candidates()[0]
	for delay, want := range map[time.Duration]string{firstRetry: "a minute", lastRetry: "60 minutes"} {
		r := Recoverer{failures: map[string]failure{c.String(): {err: errors.New("no NAS"), delay: delay}}}
		forecast := r.forecastOf(facts{}, []prospect{{candidate: c}})

		if got := obstaclesIn(forecast)[0].Reason; !strings.HasSuffix(got, "(retrying within "+want+"): no NAS") {
			t.Errorf("the forecast is %q, want a retry within %s", got, want)
		}
	}
}

func TestWatch_NamesARefusedApplicationOnce(t *testing.T) {
	s := newSite(t, "wiki")
	r := s.recoverer()
	f, err := r.observe(t.Context())
	s.check(err)

	s.maintenance = "node2" // only the restore's plan sees this
	all, err := r.judge(t.Context(), f)
	s.check(err)
	forecast := r.forecastOf(f, []prospect{{candidate: all[0]}})

	if got := obstaclesIn(forecast)[0].Reason; !strings.HasPrefix(got, "pod shop/wiki-0 can't start on node2") {
		t.Errorf("the forecast is %q, want it to begin with the pod", got)
	}
}
