package doctor

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/doctor/finding"
	"kineshim/doctor/kubecheck"
	"kineshim/internal/health"
	"kineshim/internal/timers"
)

const (
	// Checks that haven't passed are repeated every recheckEvery for recheckFor, because most of them only wait
	// for k3s to start. After that, it is the timer's turn.
	recheckEvery, recheckFor = 5 * time.Second, 80 * time.Second
	// roundTimeout is longer than checkTimeout, because nobody waits, and the machine may be busy.
	roundTimeout = 30 * time.Second
)

// need is a check whose result belongs in the health report, under the codes that it has summaries for.
type need struct {
	summaries map[health.Code]string
	run       nodeCheck
	// sparing means that a failure is confirmed, but not polled: devices lock accounts after failed logins, and
	// a certificate may be due for weeks.
	sparing bool
}

var needs = []need{
	{run: (*node).checkOtherSwitch, sparing: true, summaries: map[health.Code]string{
		health.PowerSwitchTrouble: "%s can't rely on the other server's power switch.",
	}},
	{run: ofKubernetes(kubecheck.Server.CheckAddonsIfPodsMove), summaries: map[health.Code]string{
		health.AddonsNotSpread: "DNS or ingress depends on a single node, as seen by %s.",
	}},
	{run: ofKubernetes(kubecheck.Server.HoldPods), sparing: true, summaries: map[health.Code]string{
		health.PodsNotHeld: "Kubernetes may replace a pod that writes files without proof, as seen by %s.",
	}},
	{run: ofKubernetes(kubecheck.Server.CheckK3sStart), summaries: map[health.Code]string{
		health.SecretsKeyUnshared: "The key for Secrets on %s isn't shared with the other server.",
		health.K3sOptionsDiffer:   "k3s's options on %s differ from the other server's.",
		health.K3sVersionsDiffer:  "k3s on %s is older than on the other server.",
		health.K3sCannotStart:     "k3s on %s would fail at its next start.",
	}},
	{
		run: func(n *node, _ context.Context, _ Probes) []finding.Finding {
			return n.checkSystemd(n.kubernetes, n.unitErr)
		},
		summaries: map[health.Code]string{health.UnitDisabled: "A service on %s wouldn't start after a power cut."},
	},
	{
		run:     func(n *node, _ context.Context, p Probes) []finding.Finding { return n.checkExpiry(p.root()) },
		sparing: true,
		summaries: map[health.Code]string{
			health.RenewalDue:            "A certificate on %s must be renewed soon.",
			health.K3sCertificateExpired: "A certificate of k3s on %s has expired.",
		},
	},
}

type nodeCheck func(n *node, ctx context.Context, p Probes) []finding.Finding

func ofKubernetes(check func(kubecheck.Server, context.Context) []finding.Finding) nodeCheck {
	return func(n *node, ctx context.Context, p Probes) []finding.Finding { return check(n.kubeServer(p), ctx) }
}

// Submit hands conditions to the kineshim behind a control socket.
type Submit func(ctx context.Context, socket string, all health.Report) error

// Feed runs the checks of health.ChecksUnit, and submits their results. It submits a pass at once, and
// anything else when the next attempt has confirmed it. It does nothing while kineshim is stopped.
func Feed(ctx context.Context, path string, p Probes, submit Submit) error {
	var pending []attempts
	for _, one := range needs {
		pending = append(pending, attempts{need: one})
	}
	for began := time.Now(); ; {
		n, mistakes := inspect(ctx, path, p)
		switch {
		case mistakes != nil:
			return fmt.Errorf("nothing was checked: %s", mistakes[0].Found)
		case !n.running:
			return nil
		case n.statusErr == nil:
			if err := submit(ctx, n.cfg.ControlSocket, n.attempt(ctx, p, pending)); err != nil {
				return err
			}
		}
		pending = slices.DeleteFunc(pending, func(a attempts) bool { return a.settled })
		if len(pending) == 0 || time.Since(began) >= recheckFor || !timers.Sleep(ctx, recheckEvery) {
			return n.statusErr
		}
	}
}

// attempts is the progress of one need.
type attempts struct {
	need
	last    health.Report
	settled bool
}

// attempt runs each check once more, and returns the results that are ready to be submitted.
func (n *node) attempt(ctx context.Context, p Probes, pending []attempts) (ready health.Report) {
	ctx, cancel := context.WithTimeout(ctx, max(roundTimeout, n.cfg.Workloads.Fence[n.cfg.Other()].Timeout+time.Second))
	defer cancel()
	var checks []check
	for _, a := range pending {
		checks = append(checks, check{run: func(ctx context.Context) []finding.Finding { return a.run(n, ctx, p) }})
	}
	for i, found := range runAll(ctx, checks) {
		ready = append(ready, pending[i].record(n.cfg.Name, found)...)
	}
	return ready
}

// record returns all of the need's conditions or none, so that one problem turns into another without a gap.
func (a *attempts) record(self string, found []finding.Finding) health.Report {
	var now health.Report
	for code, summary := range a.summaries {
		now = append(now, conditionOf(health.Fail(code, self, summary, self), found))
	}
	open := now.Where(func(c health.Condition) bool { return c.Status != health.OK })
	unconfirmed := slices.ContainsFunc(open, func(c health.Condition) bool {
		return a.last == nil || a.last.Get(c.Code, self).Status != c.Status
	})
	a.last = now
	if unconfirmed {
		return nil
	}
	a.settled = !slices.ContainsFunc(open, func(c health.Condition) bool {
		sparing := a.sparing || c.Code.Check().Impact == health.Notice // a notice may last for weeks
		return !c.Fails() || !sparing
	})
	return now
}

// conditionOf completes a failure from the findings with its code. Without any, it is a pass or unknown.
func conditionOf(c health.Condition, found []finding.Finding) health.Condition {
	for _, f := range found {
		if f.Code != c.Code {
			continue
		}
		for line := range strings.SplitSeq(f.Found, "\n") {
			c = c.Because(c.Subject + ": " + line)
		}
		for _, step := range f.Do {
			c = c.Do("on " + c.Subject + ": " + step)
		}
	}
	doubt := slices.IndexFunc(found, func(f finding.Finding) bool { return f.Inconclusive })
	if len(c.Details) == 0 && doubt >= 0 {
		return health.Unsure(c.Code, c.Subject, found[doubt].Found)
	}
	return c.PassIfEmpty()
}
