package workloads

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/internal/health"
	"kineshim/workloads/liveness"
	"kineshim/workloads/rules"
)

const (
	// maxObservationAge is how long what a pass has seen counts as current.
	maxObservationAge = 3 * idleEvery
	// suspectAfter is the silence after which an earlier observation says nothing about the other server's pods.
	suspectAfter = 3 * observeEvery
	// maxNamed limits the workloads or volumes that a message names.
	maxNamed = 5
)

// observation is what Kubernetes showed at one moment.
type observation struct {
	at time.Time
	// silent means that the other machine was known to be silent.
	silent bool
	outage rules.Outage
	// schedulable is about this server.
	schedulable health.Condition
	// switchedOff means that kineshim has cut the other server's power, and rebooting that it has announced its
	// absence, and isn't overdue.
	switchedOff, rebooting bool
	// booting means that this server is returning from a shutdown.
	booting bool
	// notReady, maintenance and lifted are names of servers.
	notReady, maintenance, lifted []string
	// rebuilding and single describe the Longhorn volumes that have one good copy, unless copiesUnknown.
	rebuilding, single []string
	copiesUnknown      error
}

// observe records the state of the servers' Nodes, of Longhorn's replicas, which it adds to c, and, if a server
// is in trouble, of the pods.
func (m *Manager) observe(ctx context.Context, a *api, c *rules.Cluster) (err error) {
	v, in := m.current()
	o, silent := observation{at: time.Now(), silent: v.Silent}, ""
	if v.Silent {
		silent = m.cfg.Other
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
	if c.Pods == nil && (c.Troubled(silent, o.at) || m.taintsMatter(c)) {
		if c, err = a.snapshot(ctx, withPods); err != nil {
			return err
		}
	}
	o.outage = c.Outage(silent, o.at)
	o.schedulable = m.schedulable(c)
	o.booting = rules.Booting(c.Server(m.cfg.Self), o.at)
	if n := c.Server(m.cfg.Other); n != nil {
		o.switchedOff = rules.SwitchedOff(n, in.readOff)
		o.rebooting = v.Silent && rules.Expected(n) && !m.overdue(in) || !v.Silent && rules.Booting(n, o.at)
	}
	for _, name := range []string{m.cfg.Self, m.cfg.Other} {
		n := c.Server(name)
		if n != nil && !rules.Ready(n) {
			o.notReady = append(o.notReady, name)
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
	v, in := m.current()
	standing := m.cfg.Standing()
	m.mu.Lock()
	defer m.mu.Unlock()
	s := standpoint{observation: m.seen, self: m.cfg.Self, other: m.cfg.Other, verdict: v, incident: in,
		Standing: standing}
	switch {
	case !m.identityLoaded:
		return nil
	case m.api.Load() == nil: // an operator has switched it off
		s.observation = observation{schedulable: health.Pass(health.NodeUnschedulable, s.self)}
		return append(slices.Concat(s.nodes(), s.volumes(), s.pods()), s.access(nil))
	}
	var all []health.Condition
	current := time.Since(s.at) <= maxObservationAge
	if current || m.failure != nil {
		all = append(all, s.access(m.failure))
	}
	if current {
		all = slices.Concat(all, s.nodes(), s.volumes())
	}
	// A failover is quicker than suspectAfter, and its alarm must not say that the pods are fine.
	alive := time.Since(v.Heard) < suspectAfter && (!s.PeerHeard.IsZero() || m.onlyMachineHeard)
	if current && (s.silent || alive) {
		all = append(all, s.pods()...)
	}
	return all
}

// standpoint is an observation with what explains it.
type standpoint struct {
	observation
	self, other string
	verdict     liveness.Verdict
	incident    incident
	Standing
}

func (s standpoint) access(failure error) health.Condition {
	if failure == nil {
		return health.Pass(health.KubernetesUnreachable, s.self)
	}
	do := "check k3s on %s: systemctl status k3s. If its CA has changed: sudo shimctl workloads enable"
	if apierrors.IsUnauthorized(failure) || apierrors.IsForbidden(failure) {
		do = "on %s: sudo shimctl workloads enable"
	}
	return health.Fail(health.KubernetesUnreachable, s.self, "%s can't use Kubernetes, so it can't move pods.", s.self).
		Because(fmt.Sprintf("%s can't move pods: %v", s.self, failure)).Do(fmt.Sprintf(do, s.self))
}

func (s standpoint) nodes() (all []health.Condition) {
	for _, name := range []string{s.self, s.other} {
		ready, inService := health.Pass(health.NodeNotReady, name), health.Pass(health.MaintenanceOn, name)
		if slices.Contains(s.notReady, name) {
			ready = health.Fail(health.NodeNotReady, name, "The Node of %s is not Ready.", name).Do(checkK3s(name))
		}
		lifted := health.Pass(health.MaintenanceLifted, name)
		if slices.Contains(s.lifted, name) {
			lifted = health.Fail(health.MaintenanceLifted, name,
				"The maintenance of %s was ended, because the other server is lost.", name).
				Do("don't switch " + name + " off: it runs the applications. Bring the other server back first")
		}
		if slices.Contains(s.maintenance, name) {
			inService = health.Fail(health.MaintenanceOn, name, "%s is in maintenance, and takes no pods.", name).
				Do(endMaintenance(name))
		}
		all = append(all, ready, inService, lifted)
	}
	return append(all, s.schedulable, s.address(), s.power(), health.Pass(health.ServerSwitchedOff, s.self))
}

func (s standpoint) volumes() []health.Condition {
	if s.copiesUnknown != nil {
		return []health.Condition{health.Unsure(health.VolumeDegraded, "", s.copiesUnknown.Error())}
	}
	all := []health.Condition{health.Pass(health.VolumeDegraded, "")}
	if len(s.rebuilding) > 0 {
		all[0] = health.Fail(health.VolumeDegraded, "", "A Longhorn volume has only one good copy.").Because(s.rebuilding...).
			Do("don't restart that server until Longhorn has rebuilt the other copy. Longhorn's page shows the progress")
	}
	if len(s.single) > 0 {
		all = append(all, health.Fail(health.VolumeSingleCopy, "",
			"A Longhorn volume has only one good copy, and is not being rebuilt.").Because(s.single...))
	}
	return all
}

func checkK3s(server string) string { return "check k3s on " + server + ": systemctl status k3s" }

func endMaintenance(server string) string { return "on " + server + ": sudo shimctl maintenance end" }

func (s standpoint) pods() (all []health.Condition) {
	o := s.outage
	down := strings.Join(o.Down, " and ")
	for _, one := range []struct {
		code      health.Code
		workloads []rules.Workload
		explain   func(c health.Condition, down string) health.Condition
	}{
		{health.PodsWaiting, o.Waiting, s.waiting}, {health.PodsPending, o.Pending, s.pending},
		{health.PodsPinned, o.Pinned, s.pinned},
	} {
		switch {
		case len(one.workloads) > 0:
			c := health.Fail(one.code, "", "APPLICATIONS ARE DOWN").Because("no pod is ready of " + named(one.workloads))
			all = append(all, one.explain(c, down))
		case len(o.Starting) > 0:
			all = append(all, health.Unsure(one.code, "", "A server has returned, and is starting "+named(o.Starting)+"."))
		default:
			all = append(all, health.Pass(one.code, ""))
		}
	}
	return all
}

func (s standpoint) waiting(c health.Condition, down string) health.Condition {
	if s.rebooting && down == s.other {
		c.Summary += fmt.Sprintf(" until %s is back from its planned shutdown.", down)
		return c.Wait(fmt.Sprintf("wait for %s. Only if it stays off, on %s: sudo shimctl node off %[1]s", down, s.self),
			"", "")
	}
	if down == s.self && s.booting {
		c.Summary += fmt.Sprintf(" until k3s on %s has started.", down)
		return c.Wait("wait for "+down, "", "")
	}
	if !s.silent {
		c.Summary += fmt.Sprintf(": their pods are on %s, whose Node is not Ready.", down)
		return c.Do(checkK3s(down), fmt.Sprintf("if k3s can't be fixed: switch %s off, and then on the other server: "+
			"sudo shimctl node off %[1]s", down))
	}
	c.Summary += fmt.Sprintf(" until %s is back, or is known to be off.", s.other)
	switch {
	case s.Paused:
		c = c.Because("failover is paused, so no pods move")
	case s.verdict.Doubt != "":
		c = c.Because("no pods move yet: " + s.verdict.Doubt)
	default:
		c = c.Because("pods that must not run twice need proof that " + s.other + " is off")
	}
	if s.incident.spared != "" {
		c = c.Because("its power is left on: " + s.incident.spared)
	}
	if problem := s.incident.switchProblem; problem != nil {
		c = c.Because("its power switch gives no proof: " + problem.Error())
	}
	return c.Do(fmt.Sprintf("unplug %s, or check that it has no power. Then, on %s: sudo shimctl node off %[1]s",
		s.other, s.self))
}

func (s standpoint) pending(c health.Condition, down string) health.Condition {
	for _, name := range s.maintenance {
		if !slices.Contains(s.outage.Down, name) {
			c.Summary += fmt.Sprintf(": %s is down, and %s is in maintenance.", down, name)
			return c.Do(endMaintenance(name))
		}
	}
	c.Summary += fmt.Sprintf(": %s is down, and their replacement pods are not ready.", down)
	return c.Do("kubectl describe pod shows why they don't start")
}

func (s standpoint) pinned(c health.Condition, down string) health.Condition {
	c.Summary += fmt.Sprintf(": they can only run on %s, which is down.", down)
	remedy := []string{fmt.Sprintf("bring %s and its k3s back. sudo shimctl workloads shows what pins the pods", down)}
	if len(s.outage.Down) == 1 {
		remedy = append(remedy, "if it is lost, and its volumes are backed up, run on the other server: "+
			"sudo shimctl volumes restore --server "+down)
	}
	return c.Do(remedy...)
}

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
