package doctor

import (
	"context"
	"errors"
	"slices"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// changingSystemd gives kineshim's unit one state after the other, and keeps the last. "" is an error.
type changingSystemd struct{ states []string }

func (s *changingSystemd) Show(_ context.Context, name string) (map[string]string, error) {
	if name != ourUnit {
		return nil, nil
	}
	u := installedUnit()
	u["UnitFileState"] = s.states[0]
	if len(s.states) > 1 {
		s.states = s.states[1:]
	}
	if u["UnitFileState"] == "" {
		return nil, errors.New("no answer")
	}
	return u, nil
}

func TestFeed_SubmitsOnlyWhatIsConfirmed(t *testing.T) {
	for name, c := range map[string]struct {
		states []string
		want   []health.Status
	}{
		"healthy":     {[]string{"enabled"}, []health.Status{health.OK}},
		"generated":   {[]string{"generated"}, []health.Status{health.OK}},
		"one failure": {[]string{"disabled", "enabled"}, []health.Status{health.OK}},
		"fixed":       {[]string{"disabled", "disabled", "enabled"}, []health.Status{health.Failing, health.OK}},
		"never fixed": {[]string{"disabled"}, []health.Status{health.Failing}},
		"no answer":   {[]string{""}, []health.Status{health.Unknown}},
	} {
		n := newNode(t)
		p := fakeProbes(n)
		p.Systemd = &changingSystemd{c.states}
		feed, err := NewFeed(t.Context(), n.path, p)
		if err != nil {
			t.Fatal(err)
		}

		got := map[health.Code][]health.Status{}
		for range 4 {
			ready, _, err := feed.round(t.Context(), nil)
			if err != nil {
				t.Fatal(err)
			}
			for _, one := range ready {
				got[one.Code] = slices.Compact(append(got[one.Code], one.Status))
			}
		}

		for _, check := range healthcode.Checks {
			want := []health.Status{health.OK}
			if check.Code == healthcode.UnitDisabled {
				want = c.want
			}
			isDoctors := check.Unit == healthcode.ChecksUnit && check.Code != healthcode.PodsNotHeld
			if isDoctors && !slices.Equal(got[check.Code], want) {
				t.Errorf("%s: %s was %v, want %v", name, check.Code, got[check.Code], want)
			}
		}
	}
}

func TestNeed_SubmitsOnlyItsOwnCodes(t *testing.T) {
	n := need{summaries: map[health.Code]string{healthcode.UnitDisabled: "It is disabled on %s."}}
	var f finding.Group
	expect := func(want health.Condition) {
		t.Helper()
		if d := cmp.Diff(health.Report{want}, n.conditions("a", f.All)); d != "" {
			t.Error(d)
		}
	}

	f.Skip("not tested")
	f.Fail(healthcode.UnitMisconfigured, "edit it", "it is wrong")
	expect(health.Pass(healthcode.UnitDisabled, "a"))

	f.Unsure("retry", "no answer")
	expect(health.Unsure(healthcode.UnitDisabled, "a", nil).Say("no answer"))

	f.Warn(healthcode.UnitDisabled, "enable it\nstart it", "one\ntwo")
	expect(health.Fail(healthcode.UnitDisabled, "a", nil).Say("It is disabled on a.").
		Because("a: one", "a: two").Do("on a: enable it", "on a: start it"))
}

func TestCheckOtherSwitch_LeavesItAloneDuringAFailover(t *testing.T) {
	n := newNode(t, "workloads: {fence: {b: {command: [/bin/false]}}}")
	n.status = runningStatus()
	n.status.Nodes[1].Reachable = false
	doctortest.Expect(t, n.checkOtherSwitch(t.Context(), fakeProbes(n)), "warn isn't read")
}
