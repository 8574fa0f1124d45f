package overview

import (
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func TestAlarms_DistinguishesNoneFromUnknown(t *testing.T) {
	type channels = map[string][]string
	both, heartbeat := []string{"mail", "ntfy"}, []string{"heartbeat"}
	failing := health.Report{health.Fail(healthcode.AlarmsFailing, "w", nil).Say("It fails.")}

	for _, c := range []struct {
		channels channels
		report   health.Report
		want     Cell
	}{
		{nil, nil, Cell{Unknown, "unknown"}},
		{channels{"a": nil, "b": nil, "w": nil}, nil, Cell{Unused, "not set up: sudo shimctl notify add SERVICE"}},
		{channels{"a": nil, "b": nil}, nil, Cell{Unknown, "none on a and b; unknown on w"}},
		{channels{"a": both, "b": both, "w": both}, nil, Cell{Good, "mail, ntfy"}},
		{channels{"a": both, "b": nil, "w": both}, nil, Cell{Unused, "mail, ntfy on a and w; none on b"}},
		{channels{"a": heartbeat, "b": heartbeat, "w": heartbeat}, nil, Cell{Unused, "only a heartbeat"}},
		{channels{"a": both, "b": both, "w": both}, failing, Cell{Warn, "a channel is failing: see above"}},
	} {
		f := Facts{Members: []Member{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}}, AlarmChannels: c.channels}
		if got := (view{c.report, f}).alarms(); got != c.want {
			t.Errorf("alarms() with %v = %v; want %v", c.channels, got, c.want)
		}
	}
}
