package doctor

import (
	"context"
	"fmt"
	"slices"
	"time"

	"kineshim/doctor/finding"
	"kineshim/doctor/kubecheck"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/rootjob"
)

// roundTimeout is longer than checkTimeout, because nobody waits, and the machine may be busy.
const roundTimeout = 30 * time.Second

// need is a check whose result belongs in the health report, under the codes that it has summaries for.
type need struct {
	summaries map[health.Code]string
	run       nodeCheck
	// sparing is that of rootjob.Check.
	sparing bool
}

var needs = []need{
	{run: (*node).checkOtherSwitch, sparing: true, summaries: map[health.Code]string{
		healthcode.PowerSwitchTrouble: "%s can't rely on the other server's power switch.",
	}},
	{run: ofKubernetes(kubecheck.Server.CheckAddonsIfPodsMove), summaries: map[health.Code]string{
		healthcode.AddonsNotSpread: "DNS or ingress depends on a single node, as seen by %s.",
	}},
	{run: ofKubernetes(kubecheck.Server.CheckK3sStart), summaries: map[health.Code]string{
		healthcode.SecretsKeyUnshared: "The key for Secrets on %s isn't shared with the other server.",
		healthcode.K3sOptionsDiffer:   "k3s's options on %s differ from the other server's.",
		healthcode.K3sVersionsDiffer:  "k3s on %s is older than on the other server.",
		healthcode.K3sCannotStart:     "k3s on %s would fail at its next start.",
	}},
	{
		run: func(n *node, _ context.Context, _ Probes) health.Report {
			return n.checkSystemd(n.kubernetes, n.unitErr)
		},
		summaries: map[health.Code]string{healthcode.UnitDisabled: "A service on %s wouldn't start after a power cut."},
	},
	{
		run:     func(n *node, _ context.Context, p Probes) health.Report { return n.checkExpiry(p.root()) },
		sparing: true,
		summaries: map[health.Code]string{
			healthcode.RenewalDue:            "A certificate on %s must be renewed soon.",
			healthcode.K3sCertificateExpired: "A certificate of k3s on %s has expired.",
		},
	},
}

type nodeCheck func(n *node, ctx context.Context, p Probes) health.Report

func ofKubernetes(check func(kubecheck.Server, context.Context) health.Report) nodeCheck {
	return func(n *node, ctx context.Context, p Probes) health.Report { return check(n.kubeServer(p), ctx) }
}

// Feed runs the checks whose results belong in the health report.
type Feed struct {
	// Config is the server's configuration, with its cluster settings.
	Config config.Node
	// Running is false while kineshim is stopped, when nothing should be checked.
	Running bool

	path    string
	probes  Probes
	pending []*attempts
	// inspected is what NewFeed has found, until the first round has used it.
	inspected *node
}

// attempts is the progress of one need.
type attempts struct {
	need
	rootjob.Check
}

// NewFeed inspects the server with the configuration at path.
func NewFeed(ctx context.Context, path string, p Probes) (*Feed, error) {
	f := &Feed{path: path, probes: p}
	n, err := f.inspect(ctx)
	if err != nil {
		return nil, err
	}

	f.inspected = n
	f.Config = n.cfg
	f.Running = n.running
	for _, one := range needs {
		f.pending = append(f.pending, &attempts{need: one, Sparing: one.sparing})
	}
	return f, nil
}

// Job submits the results.
func (f *Feed) Job() rootjob.Job { return rootjob.CheckJob(f.round) }

func (f *Feed) inspect(ctx context.Context) (*node, error) {
	if n := f.inspected; n != nil {
		f.inspected = nil
		return n, nil
	}

	n, mistakes := inspect(ctx, f.path, f.probes)
	if mistakes != nil {
		return nil, fmt.Errorf("nothing was checked: %s", finding.Text(mistakes[0]))
	}
	return n, nil
}

// round runs each pending check once more, and returns the results that are ready to be submitted.
func (f *Feed) round(ctx context.Context, _ *rootjob.Daemon) (ready health.Report, settled bool, _ error) {
	n, err := f.inspect(ctx)
	if err != nil || !n.running {
		return nil, true, err
	}
	if n.statusErr != nil {
		return nil, false, n.statusErr
	}

	ctx, cancel := context.WithTimeout(ctx, max(roundTimeout, n.cfg.Workloads.Fence[n.cfg.Other()].Timeout+time.Second))
	defer cancel()

	var checks []check
	for _, a := range f.pending {
		checks = append(checks, check{run: func(ctx context.Context) health.Report { return a.run(n, ctx, f.probes) }})
	}
	for i, found := range runAll(ctx, checks) {
		a := f.pending[i]
		ready = append(ready, a.Record(a.conditions(n.cfg.Name, found))...)
	}

	f.pending = slices.DeleteFunc(f.pending, (*attempts).Settled)
	return ready, len(f.pending) == 0, nil
}

// conditions returns one condition for each of the need's codes. Findings with other codes aren't submitted.
func (n need) conditions(self string, found health.Report) (all health.Report) {
	doubts := found.Where(health.Condition.IsDoubtful)
	for code, summary := range n.summaries {
		c := health.Fail(code, self, nil).Say(summary, self)
		for _, f := range found.Where(func(f health.Condition) bool { return f.Code == code }) {
			c = c.Because(prefixed(self+": ", finding.Lines(f))...).Do(prefixed("on "+self+": ", f.Remedy)...)
		}

		switch {
		case len(c.Details) > 0:
			all = append(all, c)
		case len(doubts) > 0:
			all = append(all, health.Unsure(code, self, nil).Say("%s", finding.Text(doubts[0])))
		default:
			all = append(all, health.Pass(code, self))
		}
	}
	return all
}

func prefixed(prefix string, lines []string) (all []string) {
	for _, line := range lines {
		all = append(all, prefix+line)
	}
	return all
}
