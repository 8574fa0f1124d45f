package rules

import (
	"cmp"
	"slices"
	"time"

	core "k8s.io/api/core/v1"
)

const (
	// drainLead is how long before a server went down its pods may have been replaced.
	drainLead = 10 * time.Minute
	// startTimeout is how long a server that has returned gets to start its pods. After that, an
	// application that is still down has a problem of its own.
	startTimeout = 5 * time.Minute
)

// Outage has the applications that have no ready pod because of a server.
type Outage struct {
	// Down are the servers that can't run pods.
	Down []string
	// Waiting have pods there that could move, and Pinned pods that can't. Pending have replacements that
	// aren't ready.
	Waiting, Pinned, Pending []Workload
	// Starting have pods on a server that has just returned.
	Starting []Workload
	// Unrecovered were down in an earlier outage, and haven't been ready since.
	Unrecovered []Workload
}

// Outage needs the pods only if Troubled is true. silent is a server whose machine is known to be
// silent, whatever its Node says; "": none.
func (c *Cluster) Outage(silent string, now time.Time) (o Outage) {
	down, returned, since := c.troubledNodes(silent, now)
	for _, n := range c.Nodes {
		if down[n.Name] {
			o.Down = append(o.Down, n.Annotations[ServerAnnotation])
		}
	}
	for w, pods := range c.indexed().siblings {
		has := func(is func(p *core.Pod) bool) bool { return slices.ContainsFunc(pods, is) }
		stranded := func(kind Kind) bool {
			return has(func(p *core.Pod) bool {
				if !down[p.Spec.NodeName] {
					return false
				}
				is, _ := c.Classify(p)
				return is == kind
			})
		}
		requiresDownNode := func(p *core.Pod) bool {
			return c.anyNode(func(n *core.Node) bool { return down[n.Name] && c.requires(p, n) })
		}
		isReplacement := func(p *core.Pod) bool {
			isNew := p.CreationTimestamp.After(since.Add(-drainLead)) && p.DeletionTimestamp == nil
			hasLocalClaim := c.anyNode(func(n *core.Node) bool { return len(c.localClaims(p, n)) > 0 })
			return isNew && !down[p.Spec.NodeName] && !hasLocalClaim
		}
		isElsewhere := func(p *core.Pod) bool { return p.Spec.NodeName != "" && !down[p.Spec.NodeName] }
		isStarting := func(p *core.Pod) bool {
			return c.anyNode(func(n *core.Node) bool {
				mayRunThere := p.Spec.NodeName == n.Name || p.Spec.NodeName == ""
				return returned[n.Name] && mayRunThere && c.existedAt(w, readiness(n).LastTransitionTime.Time)
			})
		}

		switch {
		case !c.shouldRun(w),
			has(func(p *core.Pod) bool { return PodReady(p) && p.DeletionTimestamp == nil && !down[p.Spec.NodeName] }):
		case w.Kind != "DaemonSet" && has(requiresDownNode):
			o.Pinned = append(o.Pinned, w)
		case len(down) > 0 && c.existedAt(w, since) && has(isReplacement):
			o.Pending = append(o.Pending, w)
		case stranded(Exclusive) || stranded(Stateless):
			o.Waiting = append(o.Waiting, w)
		case w.Kind == "DaemonSet" && stranded(Pinned) && has(isElsewhere):
			o.Pending = append(o.Pending, w)
		case stranded(Pinned):
			o.Pinned = append(o.Pinned, w)
		case has(isStarting):
			o.Starting = append(o.Starting, w)
		}
	}
	for _, all := range [][]Workload{o.Waiting, o.Pinned, o.Pending, o.Starting} {
		slices.SortFunc(all, func(a, b Workload) int { return cmp.Compare(a.String(), b.String()) })
	}
	return o
}

func (c *Cluster) anyNode(matches func(*core.Node) bool) bool { return len(c.machines(matches)) > 0 }

// existedAt is false for a workload that is known to have been installed later. It must have a pod.
func (c *Cluster) existedAt(w Workload, t time.Time) bool {
	x := c.indexed()
	switch {
	case w.Kind == "Deployment" && x.deployments[w.Ref()] != nil:
		return !x.deployments[w.Ref()].CreationTimestamp.After(t)
	case w.Kind == "StatefulSet" && x.statefulSets[w.Ref()] != nil:
		return !x.statefulSets[w.Ref()].CreationTimestamp.After(t)
	case w.Kind == "Pod":
		return !x.siblings[w][0].CreationTimestamp.After(t)
	}
	return true
}

// DownFor returns how long the Node has not been Ready.
func DownFor(n *core.Node, now time.Time) time.Duration {
	if Ready(n) {
		return 0
	}
	return now.Sub(readiness(n).LastTransitionTime.Time)
}

// All returns the applications, whatever they wait for.
func (o Outage) All() []Workload { return slices.Concat(o.Waiting, o.Pinned, o.Pending, o.Starting) }

// lasting returns the applications that stay in the outage until they are ready.
func (o Outage) lasting() []Workload {
	return slices.Concat(o.Waiting, o.Pinned, o.Pending, o.Unrecovered)
}

// Continue keeps the applications of an earlier outage until they are ready. They may have no pod at all.
// They count as starting only while a server has just returned.
func (o Outage) Continue(earlier Outage, applications []Application, troubled bool) Outage {
	wereDown := earlier.lasting()
	for _, a := range applications {
		if a.Ready > 0 || !slices.Contains(wereDown, a.Workload) {
			continue
		}
		o.Unrecovered = append(o.Unrecovered, a.Workload)
		switch {
		case slices.Contains(o.All(), a.Workload):
		case len(o.Down) > 0 && a.NoPods && slices.Contains(earlier.Pinned, a.Workload):
			o.Pinned = append(o.Pinned, a.Workload) // its pod has been deleted, and isn't replaced yet
		case troubled && len(o.Down) == 0:
			o.Starting = append(o.Starting, a.Workload)
		default:
			o.Pending = append(o.Pending, a.Workload)
		}
	}
	return o
}

// Troubled reports from the Nodes alone whether an application may be down because of a server.
func (c *Cluster) Troubled(silent string, now time.Time) bool {
	down, returned, _ := c.troubledNodes(silent, now)
	return len(down)+len(returned) > 0
}

// IsNew reports whether each Node has just been registered or has never worked, and none has failed.
func (c *Cluster) IsNew(silent string, now time.Time) bool {
	return !c.anyNode(func(n *core.Node) bool {
		wasReady := !Ready(n) && !NeverReady(n)
		hasFailed := wasReady || Machine(n) == silent
		return hasFailed || (Ready(n) && now.Sub(n.CreationTimestamp.Time).Abs() >= startTimeout)
	})
}

// troubledNodes returns the servers' Nodes that are down, since when, and those that have just returned.
func (c *Cluster) troubledNodes(silent string, now time.Time) (down, returned map[string]bool, since time.Time) {
	down, returned, since = map[string]bool{}, map[string]bool{}, now
	for _, n := range c.Nodes {
		server, changed := n.Annotations[ServerAnnotation], readiness(&n).LastTransitionTime.Time
		switch {
		case server == "":
		case !Ready(&n):
			if down[n.Name] = true; changed.Before(since) {
				since = changed
			}
		case server == silent:
			down[n.Name] = true
		case now.Sub(changed) < startTimeout:
			returned[n.Name] = true
		}
	}
	return down, returned, since
}
