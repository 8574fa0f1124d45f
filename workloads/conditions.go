package workloads

import (
	"context"
	"crypto/tls"
	"errors"
	"slices"
	"strings"
	"time"

	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/internal/cli/abridge"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/workloads/liveness"
	"kineshim/workloads/rules"
)

const (
	// maxObservationAge is how long what a pass has seen counts as current.
	maxObservationAge = 3 * idleEvery
	// suspectAfter is the silence after which an earlier observation says nothing about the other server's pods.
	suspectAfter = 3 * observeEvery
	// maxNamed limits the volumes that a message names.
	maxNamed = 6
)

// observation is what Kubernetes showed at one moment.
type observation struct {
	at time.Time
	// silent means that the other machine was known to be silent.
	silent bool
	outage rules.Outage
	// failedMoves explain some of the outage's pending applications.
	failedMoves []applicationMove
	// broken has the changes that the Nodes' lists of broken applications need.
	broken []rules.BrokenUpdate
	// survey may be from an earlier observation.
	survey survey
	// unschedulable is why this server couldn't take pods; nil: it could.
	unschedulable *observed.Unschedulable
	// switchedOff means that kineshim has cut the other server's power, and rebooting that it has announced its
	// absence, and isn't overdue.
	switchedOff, rebooting bool
	// longGone means that the other machine is silent, and its Node has been down for a whole hold-off.
	longGone bool
	// announced means that the other kineshim was stopped on purpose.
	announced bool
	// booting means that this server is returning from a shutdown.
	booting bool
	// These are names of servers. absent are marked as lost, shut down or drained.
	ready, notReady, absent, maintenance, lifted []string
	// neverReady are those of notReady whose k3s has never worked. joining have been added recently.
	neverReady, joining []string
	// rebuilding and single describe the Longhorn volumes that have one good copy, unless copiesUnknown.
	rebuilding, single []observed.Copies
	copiesUnknown      error
}

// observe records the state of the servers' Nodes, of Longhorn's replicas, which it adds to a snapshot with pods,
// and of the pods, which it lists if a server is in trouble.
func (m *Manager) observe(ctx context.Context, a *api, c *rules.Cluster) error {
	v, in := m.current()
	o, silent := observation{at: time.Now(), silent: v.Silent}, ""
	if v.Silent {
		silent = m.cfg.Other
	}
	earlier := m.standpoint()
	if earlier.at.IsZero() {
		earlier.outage.Unrecovered = m.loadUnrecovered()
	}
	if c.Pods == nil && (c.Troubled(silent, o.at) || len(earlier.outage.Unrecovered) > 0 || m.taintsMatter(c)) {
		return m.observePods(ctx, a)
	}
	o.copiesUnknown = a.addReplicas(ctx, c)
	canRebuild := rules.AcceptsPods(c.Server(m.cfg.Self)) && rules.AcceptsPods(c.Server(m.cfg.Other))
	for _, n := range c.Nodes {
		rebuilding, single := c.OnlyOn(n.Name)
		if !canRebuild {
			rebuilding, single = nil, append(single, rebuilding...)
		}
		o.rebuilding, o.single = appendCopies(o.rebuilding, n.Name, rebuilding), appendCopies(o.single, n.Name, single)
	}
	o.survey = earlier.survey
	if c.Pods != nil {
		a.addNamespaces(ctx, c)
		o.survey = m.surveyOf(c, silent)
	}
	o.outage = c.WithoutBroken(c.Outage(silent, o.at), earlier.outage, silent, o.at)
	if c.IsNew(silent, o.at) && !o.survey.hasUsersApplications() {
		o.outage = rules.Outage{Down: o.outage.Down} // k3s's add-ons haven't run yet, so they aren't down
	}
	o.outage = o.outage.Continue(earlier.outage, o.survey.applications, c.Troubled(silent, o.at))
	noLongerPinned := func(w rules.Workload) bool { return !slices.Contains(o.outage.Pinned, w) }
	if slices.ContainsFunc(earlier.outage.Pinned, noLongerPinned) {
		m.loadCatalog(ctx) // the report that ends an outage must include the restore that has ended it
	}
	o.outage = m.catalog.Load().excuseRestored(o.outage, o.survey.applications)
	o.judgeMoves(m.catalog.Load(), c.Nodes)
	if c.Pods != nil {
		o.broken = c.BrokenUpdates(o.explained(m.catalog.Load(), c.Nodes), silent, o.at)
	}
	if !slices.Equal(o.outage.Unrecovered, earlier.outage.Unrecovered) {
		m.saveUnrecovered(o.outage.Unrecovered)
	}
	o.unschedulable = m.whyUnschedulable(c)
	o.announced = m.lastWord().stopped
	o.booting = rules.Booting(c.Server(m.cfg.Self), o.at)
	if n := c.Server(m.cfg.Other); n != nil {
		o.switchedOff = rules.SwitchedOff(n, in.readOff)
		o.longGone = v.Silent && rules.DownFor(n, o.at) >= earlier.settings.HoldOff
		o.rebooting = v.Silent && rules.Expected(n) && !m.overdue(in) || !v.Silent && rules.Booting(n, o.at)
	}
	for _, name := range []string{m.cfg.Self, m.cfg.Other} {
		if n := c.Server(name); n != nil {
			o.addServer(name, n)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.seen = o
	m.blind = false
	return nil
}

// addServer adds a server's name to the lists that its Node belongs in.
func (o *observation) addServer(name string, n *core.Node) {
	addIf := func(list *[]string, belongs bool) {
		if belongs {
			*list = append(*list, name)
		}
	}
	addIf(&o.ready, rules.Ready(n))
	addIf(&o.notReady, !rules.Ready(n))
	addIf(&o.neverReady, rules.NeverReady(n))
	addIf(&o.joining, rules.NeverReady(n) && o.at.Sub(n.CreationTimestamp.Time).Abs() < slowK3sStart)
	addIf(&o.absent, rules.Expected(n) || n.Annotations[rules.LostAnnotation] != "")
	addIf(&o.maintenance, n.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance)
	addIf(&o.lifted, n.Annotations[rules.LiftedAnnotation] != "")
}

func appendCopies(all []observed.Copies, node string, volumes []string) []observed.Copies {
	if len(volumes) == 0 {
		return all
	}
	return append(all, observed.Copies{Node: node, Volumes: volumes})
}

// Conditions returns what is known about the Nodes and pods. It doesn't block.
func (m *Manager) Conditions() []health.Condition {
	s := m.standpoint()
	if s.disabled {
		s = standpoint{self: s.self, other: s.other}
		pods := s.pods()
		for i := range pods {
			pods[i].Disabled = true
		}
		return append(slices.Concat(s.nodes(), s.volumes(), pods), s.access())
	}
	var all []health.Condition
	if s.current() || s.failure != nil {
		all = append(all, s.access())
	}
	if s.current() {
		all = slices.Concat(all, s.nodes(), s.volumes())
	}
	switch {
	case s.current() && s.knowsOther:
		all = append(all, s.pods()...)
	case !s.current() && time.Since(s.unchangedAt) <= unchangedFor:
		all = append(all, health.Report(append(s.pods(), s.address())).Where(health.Condition.Fails)...)
	}
	return all
}

// standpoint is an observation with what explains it. Manager documents the fields that it shares.
type standpoint struct {
	observation
	Standing
	self, other     string
	settings        config.Workloads
	verdict         liveness.Verdict
	incident        incident
	failure         error
	catalog         *Catalog
	disabled, blind bool
	// unitStarting means that systemd says that k3s is starting, and that this hasn't taken too long.
	unitStarting bool
	// knowsOther means that the other machine hasn't fallen silent since the observation.
	knowsOther                        bool
	enabledAt, peerSince, unchangedAt time.Time
}

func (m *Manager) standpoint() standpoint {
	v, in := m.current()
	standing := m.cfg.Standing()
	settings := m.cfg.Settings()
	m.mu.Lock()
	defer m.mu.Unlock()
	// A failover is quicker than suspectAfter, and its alarm must not say that the pods are fine.
	alive := time.Since(v.Heard) < suspectAfter && (!standing.PeerHeard.IsZero() || m.onlyMachineHeard)
	return standpoint{
		observation: m.seen, Standing: standing, self: m.cfg.Self, other: m.cfg.Other, settings: settings, verdict: v,
		incident: in, failure: m.failure, disabled: m.identityLoaded && !m.Enabled(), blind: m.blind,
		knowsOther: m.seen.silent || alive, enabledAt: m.enabledAt, peerSince: m.peerSince, unchangedAt: m.unchangedAt,
		catalog: m.catalog.Load(), unitStarting: time.Since(m.unitStartingSince) < slowK3sStart,
	}
}

func (o observation) current() bool { return time.Since(o.at) <= maxObservationAge }

func (s standpoint) access() health.Condition {
	if s.failure == nil {
		return health.Pass(healthcode.KubernetesUnreachable, s.self)
	}

	_, otherCA := errors.AsType[*tls.CertificateVerificationError](s.failure)
	refused := otherCA || apierrors.IsUnauthorized(s.failure) || apierrors.IsForbidden(s.failure)
	hasJustBooted := s.blind && !refused && s.at.IsZero() && time.Since(s.enabledAt) < k3sStartsWithin
	return health.Fail(healthcode.KubernetesUnreachable, s.self, observed.NoKubernetes{
		Error: s.failure.Error(), Refused: refused, Down: s.blind, Starting: hasJustBooted || s.unitStarting,
	})
}

func (s standpoint) nodes() (all []health.Condition) {
	for _, name := range []string{s.self, s.other} {
		all = append(all,
			health.FailIf(slices.Contains(s.notReady, name), healthcode.NodeNotReady, name,
				observed.UnreadyNode{Starting: s.k3sIsStarting(name)}),
			health.FailIf(slices.Contains(s.maintenance, name), healthcode.MaintenanceOn, name,
				observed.Maintenance{}),
			health.FailIf(slices.Contains(s.lifted, name), healthcode.MaintenanceLifted, name,
				observed.Maintenance{Lifted: true}))
	}
	return append(all, s.schedulable(), s.address(), s.power(), health.Pass(healthcode.ServerSwitchedOff, s.self))
}

func (s standpoint) volumes() []health.Condition {
	if err := s.copiesUnknown; err != nil {
		return []health.Condition{health.Unsure(healthcode.VolumeDegraded, "", observed.CheckError{Err: err.Error()})}
	}

	all := []health.Condition{health.Pass(healthcode.VolumeDegraded, "")}
	if len(s.rebuilding) > 0 {
		all[0] = health.Fail(healthcode.VolumeDegraded, "", observed.SingleCopies{Copies: s.rebuilding})
	}
	if len(s.single) > 0 {
		all = append(all, health.Fail(healthcode.VolumeSingleCopy, "", observed.SingleCopies{Copies: s.single}))
	}
	return all
}

func named(names []string) string { return strings.Join(abridge.List(names, maxNamed), ", ") }
