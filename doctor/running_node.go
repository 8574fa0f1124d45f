package doctor

import (
	"context"
	"errors"
	"slices"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/alarm"
	"kineshim/status/checks"
)

const daemonCheck = "kineshim"

// StatusOf requests the status of the kineshim behind a control socket. It returns ErrNotRunning if
// none listens there.
type StatusOf func(ctx context.Context, socket string) (*proto.StatusResponse, error)

// checkDaemon checks the running kineshim. statusErr is why it didn't respond.
func (n *node) checkDaemon(statusErr error, version string) health.Report {
	f := finding.Group{Check: daemonCheck}
	switch {
	case errors.Is(statusErr, ErrNotRunning) && !n.running:
		f.Warn(healthcode.KineshimNotRunning, "systemctl start kineshim", "kineshim is not running")
		return f.All
	case errors.Is(statusErr, ErrNotRunning):
		f.Fail(healthcode.KineshimNotRunning,
			"journalctl -u kineshim -n 50; if control_socket was changed: systemctl restart kineshim",
			"kineshim's unit is running, but nothing is listening on %s", n.cfg.ControlSocket)
		return f.All
	case statusErr != nil:
		f.Fail(healthcode.KineshimNotRunning, "journalctl -u kineshim -n 50", "kineshim is not responding: %v", statusErr)
		return f.All
	}
	report := checks.Report(n.status)
	if report.Serving() && report.Armed() {
		f.OK("%s", report.Get(health.FailoverNotArmed, "").Summary)
	}
	for _, c := range slices.Concat(report.Problems(), report.Notices()) {
		f.All = append(f.All, asFinding(c, report.Serving()))
	}
	for _, m := range n.status.GetNodes() {
		if i := m.GetState().GetIntegrity(); i != nil && m.GetReachable() && !m.GetState().GetDataDamaged() {
			f.OK("%s: data %s", m.GetName(), checks.Verification(i))
		}
	}
	n.evaluateVersions(&f, version)
	return f.All
}

// asFinding assigns a problem of the running kineshim to a group of checks.
func asFinding(c health.Condition, serving bool) health.Condition {
	isExcludedInOutage := c.Code == healthcode.MemberExcluded && !serving
	if c.Code == healthcode.DataDamaged || isExcludedInOutage {
		c.Impact = finding.Broken
	}
	if len(c.Remedy) == 0 {
		c = c.Do("shimctl status shows this warning until it is fixed")
	}

	switch {
	case alarm.Kind(healthcode.Lookup(c.Code).Alarm) == alarm.Backup:
		return c.With(finding.Check, backupCheck)
	case c.Code == healthcode.RestartNeeded: // programs expect replaced files there
		return c.With(finding.Check, postgresCheck)
	}
	return c.With(finding.Check, daemonCheck)
}

// evaluateVersions compares the running versions with the installed one, which is shimctl's.
func (n *node) evaluateVersions(f *finding.Group, installed string) {
	here := n.status.GetVersion()
	if here != installed {
		f.Warn(healthcode.KineshimVersionsDiffer,
			"once both servers have the package, and the witness runs that version: sudo shimctl maintenance restart",
			"kineshim %s is running here, but %s is installed: it takes effect with the next restart", here, installed)
	} else {
		f.OK("kineshim %s is running here, the same version as shimctl", here)
	}
	for _, s := range n.status.GetNodes() {
		if v := s.GetState().GetVersion(); !s.GetSelf() && v != "" && v != here {
			f.Warn(healthcode.KineshimVersionsDiffer, "install the same version on both",
				"%s runs kineshim %s, but this node runs %s", s.GetName(), v, here)
		}
	}
}
