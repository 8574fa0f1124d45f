package decide

import (
	"testing"

	"kineshim/internal/record"
)

func TestMayHoldLostWrites(t *testing.T) {
	type changes = []func(*Input)
	diverged := func(in *Input) { in.Local.LSN = 1001 }
	wasStandby := func(in *Input) { in.Local.MarkerEpoch, in.Local.MarkerTimeline = 0, 0 }
	followed := func(in *Input) { in.Local.Timeline = 3 }
	stopped := func(in *Input) { in.Local.Role = Stopped }
	replaced := func(in *Input) { in.Reenrolled = true }
	startFails := func(in *Input) { in.Local.StartFailed = true }
	unobserved := func(in *Input) { in.Local.UnresponsiveFor = followTimeout }
	restarted := func(in *Input) { setRecord(in, after(*in.Record, timelineOf("b", 4, 2000))) }
	unrecorded := func(in *Input) {
		setRecord(in, after(pairedRecord(), promotionOf("b", 2), timelineOf("b", 4, 1000)))
	}
	paired := func(in *Input) { setRecord(in, after(*in.Record, pairOf("b", "a", 4))) }
	unverified := func(in *Input) {
		c := promotionOf("b", 2)
		c.Why = record.NoteUnverified
		setRecord(in, after(pairedRecord(), c, timelineOf("b", 3, 1000)))
	}
	forced := func(in *Input) {
		c := promotionOf("b", 2)
		c.Kind = record.Force
		setRecord(in, after(soloRecord(), c, timelineOf("b", 4, 1000)))
	}

	for name, c := range map[string]struct {
		set  changes
		want bool
	}{
		"an overruled primary":                     {changes{forced}, true},
		"an overruled primary that is stopped":     {changes{forced, stopped}, true},
		"overruled, and a substitute has paired":   {changes{forced, paired}, true},
		"a former primary":                         {changes{diverged}, false},
		"a former primary that is stopped":         {changes{stopped, restarted}, false},
		"a former primary that isn't observed":     {changes{unobserved}, true},
		"a former standby":                         {changes{wasStandby}, true},
		"a standby that has followed":              {changes{followed}, false},
		"a replaced primary":                       {changes{replaced, diverged}, true},
		"a replaced primary that doesn't start":    {changes{replaced, stopped, startFails}, true},
		"replaced, on the primary's timeline":      {changes{replaced, followed}, true},
		"replaced, with a clone that fails":        {changes{replaced, followed, stopped, startFails}, false},
		"a former standby beyond the fork":         {changes{wasStandby, diverged}, true},
		"an unverified successor":                  {changes{unverified, diverged}, true},
		"an unverified successor, and stopped":     {changes{unverified, stopped}, true},
		"an unverified successor that it followed": {changes{unverified, followed, stopped}, false},
		"stopped, and the primary has restarted":   {changes{followed, stopped, restarted}, true},
		"stopped, and paired since that restart":   {changes{followed, stopped, restarted, paired}, false},
		"stopped on an unrecorded timeline":        {changes{followed, stopped, unrecorded}, true},
		"no data":                                  {changes{unverified, func(in *Input) { in.Local.Role = Broken }}, false},
		"another database":                         {changes{unverified, func(in *Input) { in.Local.SystemID = 8 }}, false},
	} {
		in := with(oldPrimary(), c.set...)
		if got := in.MayHoldLostWrites(); got != c.want {
			t.Errorf("%s: MayHoldLostWrites() = %v; want %v", name, got, c.want)
		}
	}

	in := with(oldPrimary(), unverified, stopped, func(in *Input) { in.Local.KeepData = true })
	if got := Decide(in).Postgres.Action; got != Start {
		t.Errorf("a stopped node that may hold lost writes does %q; want a start", got)
	}
}

func TestHoldsCommitsInFlight(t *testing.T) {
	type changes = []func(*Input)
	noMarker := func(in *Input) { in.Local.MarkerTimeline = 0 }
	followed := func(in *Input) { in.Local.Timeline = 3 }
	forced := func(in *Input) {
		c := promotionOf("b", 2)
		c.Kind = record.Force
		setRecord(in, after(soloRecord(), c, timelineOf("b", 3, 1000)))
	}

	for name, c := range map[string]struct {
		set  changes
		want bool
	}{
		"a former primary":                         {nil, true},
		"its next promotion was interrupted":       {changes{noMarker}, true},
		"a former standby":                         {changes{followed}, false},
		"a solo primary that an operator replaced": {changes{forced}, false},
	} {
		if got := with(oldPrimary(), c.set...).HoldsCommitsInFlight(); got != c.want {
			t.Errorf("%s: HoldsCommitsInFlight() = %v; want %v", name, got, c.want)
		}
	}
}
