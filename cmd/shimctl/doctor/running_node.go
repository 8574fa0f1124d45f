package doctor

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/internal/version"
	"kineshim/node/checks"
	"kineshim/proto"
)

const daemonCheck = "kineshim"

// StatusOf requests the status of the kineshim behind a control socket. It returns ErrNotRunning if
// none listens there.
type StatusOf func(ctx context.Context, socket string) (*proto.StatusResponse, error)

// checkDaemon checks the running kineshim. statusErr is why it didn't respond.
func (n *node) checkDaemon(statusErr error, version string) []Finding {
	f := findings{check: daemonCheck}
	switch {
	case errors.Is(statusErr, ErrNotRunning) && !n.running:
		f.warn("systemctl start kineshim", "kineshim is not running")
		return f.all
	case errors.Is(statusErr, ErrNotRunning):
		f.fail("journalctl -u kineshim -n 50; if control_socket was changed: systemctl restart kineshim",
			"kineshim's unit is running, but nothing is listening on %s", n.cfg.ControlSocket)
		return f.all
	case statusErr != nil:
		f.fail("journalctl -u kineshim -n 50", "kineshim is not responding: %v", statusErr)
		return f.all
	}
	report := checks.Report(n.status)
	if report.Serving() && report.Armed() {
		f.ok("%s", report.Get(health.FailoverNotArmed, "").Summary)
	}
	f.addConditions(report.Where(func(c health.Condition) bool { return !isAboutBackup(c) }))
	for _, m := range n.status.GetNodes() {
		if i := m.GetState().GetIntegrity(); i != nil && m.GetReachable() && !m.GetState().GetDataDamaged() {
			f.ok("%s: data %s", m.GetName(), checks.Verification(i))
		}
	}
	n.evaluateVersions(&f, version)
	return f.all
}

// addConditions adds a finding for each failing condition of the running kineshim.
func (f *findings) addConditions(r health.Report) {
	for _, c := range slices.Concat(r.Problems(), r.Notices()) {
		level := Warn
		if c.Impact.IsOutage() || c.Code == health.DataDamaged || c.Code == health.MemberExcluded && !r.Serving() {
			level = Fail
		}
		do := cmp.Or(strings.Join(c.Remedy, "\n"), "shimctl status shows this warning until it is fixed")
		lines := append([]string{c.Summary + " [" + string(c.Code) + "]"}, c.Details...)
		f.add(level, do, "%s", strings.Join(lines, "\n"))
		f.violates(c.Code)
		if c.Code.Check().Unit == health.ChecksUnit {
			f.all[len(f.all)-1].submittedBy = c.Subject
		}
	}
}

// evaluateVersions compares the running versions with the installed one, which is shimctl's.
func (n *node) evaluateVersions(f *findings, installed string) {
	here := version.Name(n.status.GetVersion())
	if here != installed {
		f.warn("systemctl restart kineshim, the standby first; a primary hands over before it stops",
			"kineshim %s is running here, but %s is installed: it takes effect with the next restart", here, installed)
	} else {
		f.ok("kineshim %s is running here, the same version as shimctl", here)
	}
	for _, s := range n.status.GetNodes() {
		if v := version.Name(s.GetState().GetVersion()); !s.GetSelf() && v != "" && v != here {
			f.warn("install the same version on both", "%s runs kineshim %s, but this node runs %s", s.GetName(), v, here)
		}
	}
}
