package appstatus

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func forecastOf(all []healthcode.Recovery) health.Report {
	return health.Report{health.Pass(healthcode.VolumeRecoveryUnready, "node2").With(healthcode.Recoveries, all)}
}

var forecastOfNode2 = forecastOf([]healthcode.Recovery{
	{Application: "shop/wiki"}, {Application: "shop/till", Obstacle: "too old"},
})

func TestReport_AdvisesWaitingOnlyIfAllApplicationsRecover(t *testing.T) {
	for second, waits := range map[string]bool{"shop/wiki": true, "shop/till": false, "shop/other": false} {
		c := health.Fail(healthcode.PodsPinned, "", nil).Say("down").Do("restore")
		c.Applications = []string{"shop/wiki", second}

		got := ExplainRecoveries(forecastOfNode2, c)
		if got.Waiting != waits || slices.Contains(got.Remedy, "restore") == waits {
			t.Errorf("with %s: %+v", second, got)
		}
	}
}

func TestApplication_RecoversOnlyByTheOtherServersForecast(t *testing.T) {
	for _, c := range []struct{ name, on, want string }{
		{"shop/wiki", "node1", Recovers}, {"shop/wiki", "node2", StaysDown}, {"shop/till", "node1", StaysDown},
	} {
		a := Application{Name: c.name, On: []string{c.on}, IfFails: StaysDown}
		if a.addRecovery(forecastOfNode2); a.IfFails != c.want {
			t.Errorf("%s on %s %s, want: %s", c.name, c.on, a.IfFails, c.want)
		}
	}
}

func TestApplication_RecoversInSpiteOfARemark(t *testing.T) {
	a := Application{Name: "shop/wiki", On: []string{"node1"}, IfFails: StaysDown}
	a.addRecovery(forecastOf([]healthcode.Recovery{{Application: a.Name, Remark: "it is odd"}}))

	if a.IfFails != Recovers || !slices.Contains(a.Why, "after a recovery: it is odd") {
		t.Errorf("got %+v, want a recovery with the remark", a)
	}
}

func TestReport_NamesTheWaitBeforeARecovery(t *testing.T) {
	for afterReboot, want := range map[bool]string{false: "five minutes", true: "15 minutes"} {
		forecast := forecastOf([]healthcode.Recovery{{Application: "shop/wiki", AfterReboot: afterReboot}})

		got := ExplainRecoveries(forecast, health.Condition{Applications: []string{"shop/wiki"}})
		if !strings.Contains(got.Details[0], want) {
			t.Errorf("after a reboot: %t: %q; want %s", afterReboot, got.Details, want)
		}
	}
}

func TestApplication_NamesWhyTheWholeForecastFails(t *testing.T) {
	a := Application{Name: "shop/wiki", On: []string{"node1"}, IfFails: StaysDown, OptedIn: true}
	a.addRecovery(health.Report{
		health.Fail(healthcode.VolumeRecoveryUnready, "node1", nil).Say("unready").Because("its own problem"),
		health.Fail(healthcode.VolumeRecoveryUnready, "node2", nil).Say("unready").Because("no Node"),
	})

	if want := []string{"no automatic recovery: no Node"}; !slices.Equal(a.Why, want) {
		t.Errorf("got %q, want %q", a.Why, want)
	}
}

func TestReport_ShowsOrCountsEveryRecovery(t *testing.T) {
	for count, want := range map[int]string{4: "shop/app3 ", 5: "shop/app4 ", 6: "and 2 more", 30: "and 26 more"} {
		var pinned, forecast health.Condition
		for i := range count {
			name := fmt.Sprint("shop/app", i)
			pinned.Applications = append(pinned.Applications, name)
			forecast = forecast.Add(healthcode.Recoveries, healthcode.Recovery{Application: name})
		}

		got := ExplainRecoveries(health.Report{forecast}, pinned).Details
		if !strings.HasPrefix(got[len(got)-1], want) {
			t.Errorf("%d applications: got %q, want %q last", count, got, want)
		}
	}
}
