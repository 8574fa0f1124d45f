package doctor

import (
	"errors"
	"fmt"
	"slices"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
	"kineshim/status/healthtest"
)

func TestDaemon_Findings(t *testing.T) {
	gone := fmt.Errorf("/x: %w", ErrNotRunning)
	for name, tc := range map[string]struct {
		err     error
		running bool
		spoil   func(*node)
		want    []string
	}{
		"armed": {running: true, want: []string{"ok a is the primary. Automatic failover is armed",
			"ok kineshim v1 is running here, the same version as shimctl"}},
		"not running": {err: gone, want: []string{"warn kineshim is not running // systemctl start kineshim"}},
		"its unit does": {err: gone, running: true,
			want: []string{"FAIL kineshim's unit is running, but nothing is listening on // journalctl"}},
		"no answer": {err: errors.New("no answer within 3s"), running: true,
			want: []string{"FAIL kineshim is not responding: no answer within 3s // journalctl"}},
		"not armed": {running: true, spoil: func(n *node) {
			n.status.Armed, n.status.NotArmed = false,
				[]string{"b is unreachable"}
		}, want: []string{"warn NOT ARMED: if a fails, the datastore becomes unavailable.\n" +
			"b is unreachable // shimctl doctor", "ok kineshim v1"}},
		"not serving": {running: true, spoil: func(n *node) { n.status.Serving = false },
			want: []string{"FAIL DATASTORE UNAVAILABLE // shimctl", "ok kineshim v1"}},
		"an older one runs": {running: true, spoil: func(n *node) {
			n.status.Version, n.status.Nodes[1].State.Version = "v0",
				"v0"
		}, want: []string{"ok a is the primary",
			"warn kineshim v0 is running here, but v1 is installed // sudo shimctl maintenance restart"}},
		"another one runs on b": {running: true, spoil: func(n *node) { n.status.Nodes[1].State.Version = "v0" },
			want: []string{"ok a is the primary", "ok kineshim v1",
				"warn b runs kineshim v0, but this node runs v1 // the same version"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.running = tc.running
			if tc.err == nil {
				n.status = runningStatus()
			}
			if tc.spoil != nil {
				tc.spoil(n)
			}
			n.status = checkstest.WithReport(n.status)
			doctortest.Expect(t, n.checkDaemon(tc.err, "v1"), tc.want...)
		})
	}
}

// Whatever a check finds, doctor shows it once.
func TestDaemon_ShowsEveryCode(t *testing.T) {
	const fallback = "replace the machine"
	for _, check := range healthcode.Checks {
		n := newNode(t)
		n.status = runningStatus()
		report := healthtest.Report(check)
		for i, c := range report {
			if c.Code == check.Code && c.Fails() {
				report[i] = c.OrElse(fallback)
			}
		}
		checks.Publish(n.status, report)

		got := n.checkDaemon(nil, "v1").Where(func(c health.Condition) bool { return c.Code == check.Code })
		if len(got) != 1 {
			t.Fatalf("%s: got %+v, want one finding", check.Code, got)
		}
		if level := finding.LevelOf(got[0]); level < finding.Warn || check.Impact.IsOutage() && level != finding.Fail {
			t.Errorf("%s has the level %s", check.Code, level)
		}
		if steps := got[0].Remedy; !slices.Contains(steps, healthtest.Remedy) || !slices.Contains(steps, fallback) {
			t.Errorf("%s has the steps %q, want the remedy and the fallback", check.Code, steps)
		}
	}
}
