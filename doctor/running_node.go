package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/checks"
)

const daemonCheck = "kineshim"

// StatusOf requests the status of the kineshim behind a control socket. It returns ErrNotRunning if
// none listens there.
type StatusOf func(ctx context.Context, socket string) (*proto.StatusResponse, error)

// checkDaemon checks the running kineshim. statusErr is why it didn't respond.
func (n *node) checkDaemon(statusErr error, version string) []finding.Finding {
	f := finding.Group{Check: daemonCheck}
	switch {
	case errors.Is(statusErr, ErrNotRunning) && !n.running:
		f.Warn("systemctl start kineshim", "kineshim is not running")
		return f.All
	case errors.Is(statusErr, ErrNotRunning):
		f.Fail("journalctl -u kineshim -n 50; if control_socket was changed: systemctl restart kineshim",
			"kineshim's unit is running, but nothing is listening on %s", n.cfg.ControlSocket)
		return f.All
	case statusErr != nil:
		f.Fail("journalctl -u kineshim -n 50", "kineshim is not responding: %v", statusErr)
		return f.All
	}
	report := checks.Report(n.status)
	if report.Serving() && report.Armed() {
		f.OK("%s", report.Get(health.FailoverNotArmed, "").Summary)
	}
	addConditions(&f, report.Where(func(c health.Condition) bool { return !isAboutBackup(c) && !isRestart(c) }))
	for _, m := range n.status.GetNodes() {
		if i := m.GetState().GetIntegrity(); i != nil && m.GetReachable() && !m.GetState().GetDataDamaged() {
			f.OK("%s: data %s", m.GetName(), checks.Verification(i))
		}
	}
	n.evaluateVersions(&f, version)
	return f.All
}

// addConditions adds a finding for each failing condition of the running kineshim.
func addConditions(f *finding.Group, r health.Report) {
	for _, c := range slices.Concat(r.Problems(), r.Notices()) {
		level := finding.Warn
		if c.Impact.IsOutage() || c.Code == healthcode.DataDamaged || c.Code == healthcode.MemberExcluded && !r.Serving() {
			level = finding.Fail
		}
		do := cmp.Or(strings.Join(c.Remedy, "\n"), "shimctl status shows this warning until it is fixed")
		lines := append([]string{c.Summary + " [" + string(c.Code) + "]"}, c.Details...)
		f.Add(level, do, "%s", strings.Join(lines, "\n"))
		f.Violates(c.Code)
		if healthcode.Lookup(c.Code).Unit == healthcode.ChecksUnit {
			f.All[len(f.All)-1].SubmittedBy = c.Subject
		}
	}
}

// evaluateVersions compares the running versions with the installed one, which is shimctl's.
func (n *node) evaluateVersions(f *finding.Group, installed string) {
	here := n.status.GetVersion()
	if here != installed {
		f.Warn("once both servers have the package, and the witness runs that version: sudo shimctl maintenance restart",
			"kineshim %s is running here, but %s is installed: it takes effect with the next restart", here, installed)
	} else {
		f.OK("kineshim %s is running here, the same version as shimctl", here)
	}
	for _, s := range n.status.GetNodes() {
		if v := s.GetState().GetVersion(); !s.GetSelf() && v != "" && v != here {
			f.Warn("install the same version on both", "%s runs kineshim %s, but this node runs %s", s.GetName(), v, here)
		}
	}
}
