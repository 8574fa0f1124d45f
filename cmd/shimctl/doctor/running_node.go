package doctor

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"kineshim/internal/version"
	"kineshim/proto"
)

const daemonCheck = "kineshim"

// untilFixed is the advice for a warning of the running kineshim, which includes its own remedy.
const untilFixed = "shimctl status shows this warning until it is fixed"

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
	st := n.status
	switch {
	case !st.GetServing():
		f.fail("shimctl status shows what to do", "%s", withReasons(st))
	case !st.GetArmed():
		f.warn("shimctl status shows what to do", "%s", withReasons(st))
	default:
		f.ok("%s", st.Headline())
	}
	reported := slices.Concat(evaluateData(&f, st), st.GetBackup().GetProblems()) // the latter by checkBackup
	for _, w := range st.GetWarnings() {
		if !slices.Contains(reported, w) {
			f.warn(untilFixed, "%s", w)
		}
	}
	n.evaluateVersions(&f, version)
	return f.all
}

// evaluateData reports the state of each copy of the data. It returns the warnings that this covers.
func evaluateData(f *findings, st *proto.StatusResponse) (warnings []string) {
	for _, m := range st.GetNodes() {
		i := m.GetState().GetIntegrity()
		if w := m.DamageWarning(); w != "" {
			f.fail(strings.Join(st.DamageAdvice(), "\n"), "%s", w)
			warnings = append(warnings, w)
		} else if i != nil && m.GetReachable() {
			f.ok("%s: data %s", m.GetName(), i.Verification())
		}
		if repair := i.RecentRepair(time.Now()); repair != "" {
			f.warn(i.CheckDisk(m.GetName()), "%s: data %s", m.GetName(), repair)
		}
	}
	return warnings
}

func withReasons(st *proto.StatusResponse) string {
	return strings.Join(append([]string{st.Headline()}, st.GetNotArmed()...), "\n")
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
