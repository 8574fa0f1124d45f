package decide

import (
	"testing"

	"kineshim/internal/damage/scope"
)

func TestHandoverLimit_HoldsBackOnlyFindingsInApplications(t *testing.T) {
	for name, c := range map[string]struct {
		change    func(*Local)
		handsOver bool
	}{
		"the second finding":     {func(*Local) {}, false},
		"a day later":            {func(l *Local) { l.HandedOverRecently = false }, true},
		"damaged files":          {func(l *Local) { l.Disk.Damage = scope.Files }, true},
		"damaged keys":           {func(l *Local) { l.Disk.Damage = scope.Keys }, true},
		"a lost virtual address": {func(l *Local) { l.VIPsDown = 1 }, true},
		"a nearly full disk":     {func(l *Local) { l.Disk.Low = true }, true},
		"failing writes":         {func(l *Local) { l.WritesFailingFor = 2 * writesFailingAfter }, true},
		"a failed engine":        {func(l *Local) { l.Engine = false }, true},
	} {
		in := withFitness(pairedPrimary(), fitness{0, Disk{Damage: scope.Applications}}, fitness{0, Disk{Roomy: true}})
		in.Local.HandedOverRecently = true
		c.change(&in.Local)

		plan := Decide(in)
		if got := plan.Switch != "" || plan.Relief != ""; got != c.handsOver {
			t.Errorf("%s: switch %q, relief %q; want a handover: %t", name, plan.Switch, plan.Relief, c.handsOver)
		}
	}
}

func TestHandoverLimit_RoleNeverMovesBackAndForth(t *testing.T) {
	switches := func(primary, standby fitness, limited bool) bool {
		in := withFitness(pairedPrimary(), primary, standby)
		in.Local.HandedOverRecently = limited
		return Decide(in).Switch != ""
	}

	for _, x := range allFitnesses() {
		for _, y := range allFitnesses() {
			if switches(x, y, true) && (switches(y, x, true) || switches(y, x, false)) {
				t.Errorf("%+v and %+v hand over to each other", x, y)
			}
		}
	}
}
