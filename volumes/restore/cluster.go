package restore

import (
	"context"
	"fmt"
	"slices"

	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/volumes"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// cluster is what a plan was made from.
type cluster struct {
	all   Application
	nodes []core.Node
	node  core.Node // this server's
	pods  []core.Pod
	known volumes.Catalog
}

// load reads the cluster, and requires that the named claims exist.
func (r Restorer) load(ctx context.Context, named []string) (c cluster, err error) {
	if c.nodes, err = kube.List[core.Node](ctx, r.Kube, kube.Nodes, kube.Selector{}); err != nil {
		return c, err
	}
	own := c.findNode(r.Host.Server)
	if own == nil {
		return c, fmt.Errorf("there is no Node %s yet: wait until k3s has started on this server", r.Host.Server)
	}
	c.node = *own.DeepCopy()

	// A cordon is checked by itself. Its taint outlasts it, for as long as the controllers elect a leader.
	c.node.Spec.Taints = slices.DeleteFunc(c.node.Spec.Taints, func(t core.Taint) bool {
		return t.Key == core.TaintNodeUnschedulable
	})

	if c.pods, err = kube.List[core.Pod](ctx, r.Kube, kube.Pods, kube.Selector{}); err != nil {
		return c, err
	}
	c.pods = slices.DeleteFunc(c.pods, volumes.Finished)

	all, err := volumes.List(ctx, r.Kube)
	if err != nil {
		return c, err
	}
	for _, ref := range named {
		if _, err := volumes.Find(all, ref); err != nil {
			return c, fmt.Errorf("%w. To restore a deleted claim, create it again first, or use restore --to", err)
		}
	}

	journals, err := volumes.LoadJournals(ctx, r.KV)
	if err != nil {
		return c, err
	}
	if c.known, err = r.Host.Known(ctx, r.KV, r.Backups); err != nil {
		return c, err
	}

	for _, v := range all {
		c.all = append(c.all, c.newItem(v, journals[v.UID]))
	}
	return c, nil
}

func (c cluster) newItem(v volumes.Volume, j volumes.Journal) *Item {
	it := &Item{Volume: v, unfinished: j, lost: j.PV != nil && v.PV == nil, readyPods: j.ReadyPods}
	if j.PV != nil {
		gone := it.lost || v.PV.DeletionTimestamp != nil
		it.deleted = gone || v.PV.Annotations[replacesAnnotation] == string(j.PV.UID) || j.Adopted(c.known[v.UID].Source)
	}
	if it.lost || (j.PV != nil && v.PV.UID == j.PV.UID) {
		it.PV = j.PV
		it.Server, it.Path = volumes.Locate(j.PV, c.nodes)
	}
	return it
}

func (c cluster) findNode(name string) *core.Node {
	if i := slices.IndexFunc(c.nodes, func(n core.Node) bool { return n.Name == name }); i >= 0 {
		return &c.nodes[i]
	}
	return nil
}

// nodeOf accepts a server's name in kineshim, which alarms use, or that of its Node, which may be gone.
func (c cluster) nodeOf(server string, backups []volumes.Backup) (string, error) {
	if server == "" {
		return "", nil
	}
	if n := (&rules.Cluster{Nodes: c.nodes}).Server(server); n != nil {
		return n.Name, nil
	}

	hasVolumes := slices.ContainsFunc(c.all, func(it *Item) bool { return it.Server == server })
	hadVolumes := slices.ContainsFunc(backups, func(b volumes.Backup) bool { return b.Server == server })
	if c.findNode(server) == nil && !hasVolumes && !hadVolumes {
		return "", fmt.Errorf("there is no server %q: sudo shimctl volumes shows each volume's", server)
	}
	return server, nil
}

// applications returns the claims that a request selects, by application.
func (c cluster) applications(q Request) (selected []Application) {
	shared := volumes.SharedByPods(c.pods)
	if q.Recovery != nil { // it has read the journals, and has left out the claims that are being deleted
		shared = append(shared, q.Recovery.Applications...)
	} else {
		for _, it := range c.all {
			shared = append(shared, it.unfinished.Application)
		}
	}

	// A network volume or an ephemeral one doesn't tie a pod's replacement to a server.
	relevant := c.all.those(func(it *Item) bool { return q.names(it) || (it.Path != "" && !it.ephemeral()) })

	for _, group := range volumes.Applications(relevant, shared) {
		if !slices.ContainsFunc(group, q.selects) {
			continue
		}
		selected = append(selected, Application(group).those(func(it *Item) bool {
			lacking := it.Server != c.node.Name || it.interrupted()
			return q.selects(it) || (lacking && q.Operation != volumes.Release)
		}))
	}
	return selected
}

func (q Request) names(it *Item) bool { return slices.Contains(q.Claims, it.Ref()) }

// selects also matches a claim that an interrupted operation was taking from the server, or to it.
func (q Request) selects(it *Item) bool {
	if q.Server == "" {
		return q.names(it)
	}
	return q.Server == it.Server || q.Server == it.unfinished.From || q.Server == it.unfinished.Target.Server
}

// ephemeral reports whether the claim is deleted with its pod.
func (it *Item) ephemeral() bool {
	owner := metav1.GetControllerOf(it.PVC)
	return owner != nil && owner.Kind == "Pod"
}
