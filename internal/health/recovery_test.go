package health

import (
	"fmt"
	"slices"
	"strings"
	"testing"
)

var forecastOfNode2 = Report{{Code: VolumeRecoveryUnready, Subject: "node2", Recoveries: []Recovery{
	{Application: "shop/wiki"}, {Application: "shop/till", Obstacle: "too old"},
}}}

func TestReport_AdvisesWaitingOnlyIfAllApplicationsRecover(t *testing.T) {
	for second, waits := range map[string]bool{"shop/wiki": true, "shop/till": false, "shop/other": false} {
		c := Fail(PodsPinned, "", "down").Do("restore")
		c.Applications = []string{"shop/wiki", second}

		got := forecastOfNode2.explainRecoveries(c)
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
	a.addRecovery(Report{{Subject: "node2", Recoveries: []Recovery{{Application: a.Name, Remark: "it is odd"}}}})

	if a.IfFails != Recovers || !slices.Contains(a.Why, "after a recovery: it is odd") {
		t.Errorf("got %+v, want a recovery with the remark", a)
	}
}

func TestReport_NamesTheWaitBeforeARecovery(t *testing.T) {
	for afterReboot, want := range map[bool]string{false: "five minutes", true: "15 minutes"} {
		forecast := Report{{Recoveries: []Recovery{{Application: "shop/wiki", AfterReboot: afterReboot}}}}

		got := forecast.explainRecoveries(Condition{Applications: []string{"shop/wiki"}})
		if !strings.Contains(got.Details[0], want) {
			t.Errorf("after a reboot: %t: %q; want %s", afterReboot, got.Details, want)
		}
	}
}

func TestApplication_NamesWhyTheWholeForecastFails(t *testing.T) {
	a := Application{Name: "shop/wiki", On: []string{"node1"}, IfFails: StaysDown, OptedIn: true}
	a.addRecovery(Report{
		Fail(VolumeRecoveryUnready, "node1", "unready").Because("its own problem"),
		Fail(VolumeRecoveryUnready, "node2", "unready").Because("no Node"),
	})

	if want := []string{"no automatic recovery: no Node"}; !slices.Equal(a.Why, want) {
		t.Errorf("got %q, want %q", a.Why, want)
	}
}

func TestReport_ShowsOrCountsEveryRecovery(t *testing.T) {
	for count, want := range map[int]string{4: "shop/app3 ", 5: "shop/app4 ", 6: "and 2 more", 30: "and 26 more"} {
		var pinned, forecast Condition
		for i := range count {
			name := fmt.Sprint("shop/app", i)
			pinned.Applications = append(pinned.Applications, name)
			forecast.Recoveries = append(forecast.Recoveries, Recovery{Application: name})
		}

		got := Report{forecast}.explainRecoveries(pinned).Details
		if !strings.HasPrefix(got[len(got)-1], want) {
			t.Errorf("%d applications: got %q, want %q last", count, got, want)
		}
	}
}
