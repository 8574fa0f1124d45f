package appstatus

import (
	"slices"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func forecastOf(all []healthcode.Recovery) health.Report {
	return health.Report{health.Pass(healthcode.VolumeRecoveryUnready, "node2").With(healthcode.Recoveries, all)}
}

func addRecovery(a *Application, r health.Report) { a.addRecovery(r, ForecastsIn(r)) }

var forecastOfNode2 = forecastOf([]healthcode.Recovery{
	{Application: "shop/wiki"}, {Application: "shop/till", Obstacle: "too old"},
})

func TestApplication_RecoversOnlyByTheOtherServersForecast(t *testing.T) {
	for _, c := range []struct{ name, on, want string }{
		{"shop/wiki", "node1", Recovers}, {"shop/wiki", "node2", StaysDown}, {"shop/till", "node1", StaysDown},
	} {
		a := Application{Name: c.name, On: []string{c.on}, IfFails: StaysDown}
		if addRecovery(&a, forecastOfNode2); a.IfFails != c.want {
			t.Errorf("%s on %s %s, want: %s", c.name, c.on, a.IfFails, c.want)
		}
	}
}

func TestApplication_RecoversInSpiteOfARemark(t *testing.T) {
	a := Application{Name: "shop/wiki", On: []string{"node1"}, IfFails: StaysDown}
	addRecovery(&a, forecastOf([]healthcode.Recovery{{Application: a.Name, Remark: "it is odd"}}))

	if a.IfFails != Recovers || !slices.Contains(a.Why, "after a recovery: it is odd") {
		t.Errorf("got %+v, want a recovery with the remark", a)
	}
}

func TestApplication_NamesWhyTheWholeForecastFails(t *testing.T) {
	a := Application{Name: "shop/wiki", On: []string{"node1"}, IfFails: StaysDown, OptedIn: true}
	addRecovery(&a, health.Report{
		health.Fail(healthcode.VolumeRecoveryUnready, "node1", nil).Say("unready").Because("its own problem"),
		health.Fail(healthcode.VolumeRecoveryUnready, "node2", nil).Say("unready").Because("no Node"),
	})

	if want := []string{"no automatic recovery: no Node"}; !slices.Equal(a.Why, want) {
		t.Errorf("got %q, want %q", a.Why, want)
	}
}
