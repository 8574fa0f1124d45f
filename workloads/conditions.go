package workloads

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/workloads/liveness"
	"kineshim/workloads/rules"
)

const (
	// maxObservationAge is how long what a pass has seen counts as current.
	maxObservationAge = 3 * idleEvery
	// suspectAfter is the silence after which an earlier observation says nothing about the other server's pods.
	suspectAfter = 3 * observeEvery
	// k3sStartsWithin is how long the advice is to wait for the k3s of a server that has returned.
	k3sStartsWithin = 2 * time.Minute
	// maxNamed limits the workloads or volumes that a message names.
	maxNamed = 5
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
	// schedulable is about this server.
	schedulable health.Condition
	// switchedOff means that kineshim has cut the other server's power, and rebooting that it has announced its
	// absence, and isn't overdue.
	switchedOff, rebooting bool
	// longGone means that the other machine is silent, and its Node has been down for a whole hold-off.
	longGone bool
	// booting means that this server is returning from a shutdown.
	booting bool
	// These are names of servers. absent are marked as lost, shut down or drained.
	notReady, absent, maintenance, lifted []string
	// joining are those of notReady whose k3s is starting for the first time.
	joining []string
	// rebuilding and single describe the Longhorn volumes that have one good copy, unless copiesUnknown.
	rebuilding, single []string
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
	o.schedulable = m.schedulable(c)
	o.booting = rules.Booting(c.Server(m.cfg.Self), o.at)
	if n := c.Server(m.cfg.Other); n != nil {
		o.switchedOff = rules.SwitchedOff(n, in.readOff)
		o.longGone = v.Silent && rules.DownFor(n, o.at) >= earlier.settings.HoldOff
		o.rebooting = v.Silent && rules.Expected(n) && !m.overdue(in) || !v.Silent && rules.Booting(n, o.at)
	}
	for _, name := range []string{m.cfg.Self, m.cfg.Other} {
		n := c.Server(name)
		if n != nil && !rules.Ready(n) {
			o.notReady = append(o.notReady, name)
		}
		if n != nil && rules.NeverReady(n) && o.at.Sub(n.CreationTimestamp.Time).Abs() < k3sStartsWithin {
			o.joining = append(o.joining, name)
		}
		if n != nil && (rules.Expected(n) || n.Annotations[rules.LostAnnotation] != "") {
			o.absent = append(o.absent, name)
		}
		if n != nil && n.Annotations[rules.CordonedAnnotation] == rules.ForMaintenance {
			o.maintenance = append(o.maintenance, name)
		}
		if n != nil && n.Annotations[rules.LiftedAnnotation] != "" {
			o.lifted = append(o.lifted, name)
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.seen = o
	m.blind = false
	return nil
}

func appendCopies(lines []string, node string, volumes []string) []string {
	if len(volumes) == 0 {
		return lines
	}
	return append(lines, fmt.Sprintf("%s has the only good copy of volume %s", node, named(volumes)))
}

// Conditions returns what is known about the Nodes and pods. It doesn't block.
func (m *Manager) Conditions() []health.Condition {
	s := m.standpoint()
	if s.disabled {
		s = standpoint{self: s.self, other: s.other}
		s.schedulable = health.Pass(healthcode.NodeUnschedulable, s.self)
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
		catalog: m.catalog.Load(),
	}
}

func (o observation) current() bool { return time.Since(o.at) <= maxObservationAge }

// returning reports whether a server was absent, and its k3s may still be starting.
func (s standpoint) returning(server string) bool {
	return slices.Contains(s.absent, server) && time.Since(s.peerSince) < k3sStartsWithin
}

func (s standpoint) access() health.Condition {
	if s.failure == nil {
		return health.Pass(healthcode.KubernetesUnreachable, s.self)
	}
	fail := func(summary string) health.Condition {
		return health.Fail(healthcode.KubernetesUnreachable, s.self, nil).Say(summary, s.self).
			Because(fmt.Sprintf("%s can't move pods: %v", s.self, s.failure))
	}
	_, otherCA := errors.AsType[*tls.CertificateVerificationError](s.failure)
	switch {
	case otherCA || apierrors.IsUnauthorized(s.failure) || apierrors.IsForbidden(s.failure):
		return fail("%s has no access to Kubernetes, so it can't move pods.").
			Do("on "+s.self+": sudo shimctl workloads enable", checkK3s(s.self))
	case !s.blind:
		return fail("Requests to k3s fail on %s.").Do(checkK3s(s.self))
	case s.at.IsZero() && time.Since(s.enabledAt) < k3sStartsWithin:
		return fail("k3s hasn't started yet on %s.").Wait(awaitK3s(s.self), "", "")
	}
	return fail("k3s is down on %s.").Do(checkK3s(s.self))
}

func (s standpoint) nodes() (all []health.Condition) {
	for _, name := range []string{s.self, s.other} {
		ready, inService := health.Pass(healthcode.NodeNotReady, name), health.Pass(healthcode.MaintenanceOn, name)
		if slices.Contains(s.notReady, name) {
			ready = health.Fail(healthcode.NodeNotReady, name, nil).Say("The Node of %s is not Ready.", name).Do(checkK3s(name))
		}
		if ready.Fails() && (s.returning(name) || slices.Contains(s.joining, name)) {
			ready = ready.Wait(awaitK3s(name), "", "")
		}
		lifted := health.Pass(healthcode.MaintenanceLifted, name)
		if slices.Contains(s.lifted, name) {
			lifted = health.Fail(healthcode.MaintenanceLifted, name, nil).Say(
				"The maintenance of %s was ended, because the other server is lost.", name).
				Do("don't switch " + name + " off: it runs the applications. Bring the other server back first")
		}
		if slices.Contains(s.maintenance, name) {
			inService = health.Fail(healthcode.MaintenanceOn, name, nil).Say("%s is in maintenance, and takes no pods.", name).
				Do(endMaintenance(name))
		}
		all = append(all, ready, inService, lifted)
	}
	return append(all, s.schedulable, s.address(), s.power(), health.Pass(healthcode.ServerSwitchedOff, s.self))
}

func (s standpoint) volumes() []health.Condition {
	if s.copiesUnknown != nil {
		return []health.Condition{health.Unsure(healthcode.VolumeDegraded, "", nil).Say("%s", s.copiesUnknown.Error())}
	}
	all := []health.Condition{health.Pass(healthcode.VolumeDegraded, "")}
	if len(s.rebuilding) > 0 {
		all[0] = health.Fail(healthcode.VolumeDegraded, "", nil).Say("A Longhorn volume has only one good copy.").Because(s.rebuilding...).
			Do("don't restart that server until Longhorn has rebuilt the other copy. Longhorn's page shows the progress")
	}
	if len(s.single) > 0 {
		all = append(all, health.Fail(healthcode.VolumeSingleCopy, "", nil).Say(
			"A Longhorn volume has only one good copy, and is not being rebuilt.").Because(s.single...))
	}
	return all
}

func checkK3s(server string) string { return "check k3s on " + server + ": systemctl status k3s" }

func awaitK3s(server string) string {
	return "wait until k3s on " + server + " has started: systemctl status k3s"
}

func endMaintenance(server string) string { return "on " + server + ": sudo shimctl maintenance end" }

func named[T any](all []T) string {
	var names []string
	for _, w := range all[:min(len(all), maxNamed)] {
		names = append(names, fmt.Sprint(w))
	}
	if len(all) > maxNamed {
		names = append(names, fmt.Sprintf("and %d more", len(all)-maxNamed))
	}
	return strings.Join(names, ", ")
}
