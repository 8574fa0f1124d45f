// Package restore puts a backup's files on this server, and binds their claim to it. See ../DESIGN.md.
package restore

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"
	metav1 "k8s.io/apimachinery/pkg/apis/meta/v1"
	"k8s.io/component-helpers/scheduling/corev1/nodeaffinity"

	"kineshim/backup/catalog"
	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// Restorer works on the server where it runs.
type Restorer struct {
	Host    volumes.Host
	Kube    *kube.Client
	KV      etcdserverpb.KVClient
	Backups []volumes.Backup
	// Extract creates dir, complete or not at all. It may leave other entries beside it.
	Extract func(ctx context.Context, b volumes.Backup, dir string) error
	// RequireOff returns an error unless there is proof, at this moment, that a Node's machine is off.
	RequireOff func(ctx context.Context, node string) error
	Out        io.Writer
}

// Request selects claims by name or by server.
type Request struct {
	Claims []string
	Server string
	// At is zero for the last backup.
	At time.Time
	// Release uses the directory that is here, or an empty one, instead of a backup.
	Release bool
}

// Item is one claim of a plan. Its Volume is as it was before any interrupted attempt.
type Item struct {
	volumes.Volume
	// Backup is zero for a release.
	Backup volumes.Backup
	// Here is what this server has at the volume's path.
	Here guard.Content

	// installed means that Here has the wanted files, and bound that the claim uses them.
	installed, bound bool
	// unfinished is from an interrupted attempt.
	unfinished journal
	// target is the directory with the wanted files, once they are extracted.
	target volumes.Source
}

// Plan is what Run will do.
type Plan struct {
	Items []*Item
	// Notes are for the operator to read before confirming.
	Notes []string
	// Failed says why some of a server's backups can't be restored. The others can.
	Failed error

	all   []*Item
	nodes []core.Node
	node  core.Node // this server's
	known volumes.Catalog
}

func (p *Plan) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Notes, text) {
		p.Notes = append(p.Notes, text)
	}
}

// Plan changes nothing. It refuses what can't be done safely.
func (r Restorer) Plan(ctx context.Context, q Request) (*Plan, error) {
	p, err := r.load(ctx, q)
	if err != nil {
		return nil, err
	}
	if q.Server, err = r.nodeOf(p, q.Server); err != nil {
		return nil, err
	}
	for _, it := range p.all {
		onServer := q.Server != "" && (it.Server == q.Server || it.unfinished.From == q.Server)
		if !onServer && !slices.Contains(q.Claims, it.Ref()) {
			continue
		}
		if err := r.add(p, it, q); err != nil && !onServer {
			return nil, err
		} else if err != nil {
			p.note("NOT RESTORED: %v", err)
			if p.known[it.UID].Last != nil {
				p.Failed = errors.Join(p.Failed, err)
			}
		}
	}
	if len(p.Items)+len(p.Notes) == 0 {
		p.note("no volume is bound to %s", q.Server)
	}
	for _, it := range p.Items {
		if it.bound {
			continue
		}
		if _, err := r.podsToStop(ctx, it); err != nil {
			return nil, err
		}
		if err := r.checkStart(ctx, p, it); err != nil {
			return nil, err
		}
	}
	return p, nil
}

// nodeOf accepts a server's name in kineshim, which alarms use, or that of its Node, which may be gone.
func (r Restorer) nodeOf(p *Plan, server string) (string, error) {
	if n := (&rules.Cluster{Nodes: p.nodes}).Server(server); n != nil && server != "" {
		return n.Name, nil
	}
	if server != "" && !slices.ContainsFunc(p.nodes, func(n core.Node) bool { return n.Name == server }) &&
		!slices.ContainsFunc(p.all, func(it *Item) bool { return it.Server == server }) &&
		!slices.ContainsFunc(r.Backups, func(b volumes.Backup) bool { return b.Server == server }) {
		return "", fmt.Errorf("there is no server %q: sudo shimctl volumes shows each volume's", server)
	}
	return server, nil
}

func (r Restorer) load(ctx context.Context, q Request) (*Plan, error) {
	nodes, err := kube.List[core.Node](ctx, r.Kube, kube.Nodes, kube.Selector{})
	if err != nil {
		return nil, err
	}
	own := slices.IndexFunc(nodes, func(n core.Node) bool { return n.Name == r.Host.Server })
	if own < 0 {
		return nil, fmt.Errorf("there is no Node %s yet: wait until k3s has started on this server", r.Host.Server)
	}
	p := &Plan{nodes: nodes, node: nodes[own]}
	all, err := volumes.List(ctx, r.Kube)
	if err != nil {
		return nil, err
	}
	for _, ref := range q.Claims {
		if _, err := volumes.Find(all, ref); err != nil {
			return nil, fmt.Errorf("%w. If it was deleted, create it again first, or extract its files with --to", err)
		}
	}
	for _, v := range all {
		it := &Item{Volume: v}
		if it.unfinished, err = r.readJournal(ctx, v.UID); err != nil {
			return nil, err
		}
		if saved := it.unfinished.PV; saved != nil && (v.PV == nil || v.PV.UID == saved.UID) {
			it.PV = saved
			it.Server, it.Path = volumes.Locate(saved, nodes)
		}
		p.all = append(p.all, it)
	}
	p.known, err = r.Host.Known(ctx, r.KV, r.Backups)
	return p, err
}

// add adds a claim to the plan, unless a server's restore has nothing to do for it.
func (r Restorer) add(p *Plan, it *Item, q Request) (err error) {
	if err := r.checkClaim(p, it); err != nil {
		return err
	}
	if it.Here, err = guard.Inspect(r.Host, it.Path); err != nil {
		return err
	}
	j := it.unfinished
	present := it.Here.Directory != ""
	boundHere := it.Server == r.Host.Server && (j.PV == nil || it.PV.Annotations[replacesAnnotation] == string(j.PV.UID))
	intact := q.Server != "" && q.At.IsZero() && j.PV == nil && present && it.Here.Is(p.known[it.UID].Source)
	begun := slices.IndexFunc(r.Backups, func(b volumes.Backup) bool { return b.ID == j.Backup })
	switch aside := guard.LastAside(r.Host, it.Path); {
	case q.Release && !present && aside != "":
		return fmt.Errorf("%s would be empty, but it has files in %s. Delete any file at %s, and move them there, "+
			"or create an empty directory there. Then run this again", it.Ref(), aside, it.Path)
	case q.Release:
	case intact && boundHere:
		p.note("%s is skipped, because its files are on this server. To replace them, name the claim", it.Ref())
		return nil
	case intact:
		return fmt.Errorf("the current files of %s are here already: run sudo shimctl volumes release %[1]s", it.Ref())
	case q.At.IsZero() && begun >= 0 && boundHere && it.Here.Is(j.Target): // its pods may have written since
		it.Backup = r.Backups[begun]
		p.note("this only finishes an interrupted restore of %s: its files and pods stay as they are", it.Ref())
	default:
		if err := r.chooseBackup(p, it, q); err != nil {
			return err
		}
	}
	it.installed = present && (q.Release || j.Backup == it.Backup.ID && it.Here.Is(j.Target))
	it.bound = it.installed && boundHere
	p.Items = append(p.Items, it)
	return nil
}

func (r Restorer) chooseBackup(p *Plan, it *Item, q Request) (err error) {
	if it.Backup, err = Choose(r.Backups, it.Ref(), it.UID, q.At); err != nil || !q.At.IsZero() {
		return err
	}
	if last := p.known[it.UID].Last; last != nil && last.ID != it.Backup.ID {
		p.note("a later backup of %s, from %s, is missing from the destination", it.Ref(), catalog.Format(last.Time))
	}
	if err = Ambiguous(r.Backups, it.Backup); err != nil && q.Server != "" { // the server's last state is wanted
		p.note("%v", err)
		return nil
	}
	return err
}

func (r Restorer) checkClaim(p *Plan, it *Item) error {
	switch owner := metav1.GetControllerOf(it.PVC); {
	case it.PVC.DeletionTimestamp != nil || owner != nil && owner.Kind == "Pod":
		return fmt.Errorf("%s would be deleted when its pods stop: extract its files with --to", it.Ref())
	case it.PV == nil && it.PVC.Status.Phase == core.ClaimLost:
		return fmt.Errorf("the PersistentVolume of %s was deleted: recreate the claim, and run this again", it.Ref())
	case it.PV == nil:
		return fmt.Errorf("%s has no volume: start a pod that uses it, and run this again", it.Ref())
	case it.Path == "":
		return fmt.Errorf("%s isn't a directory on one server: extract its files with --to", it.Ref())
	}
	for _, other := range p.all {
		if other != it && (other.Server == r.Host.Server || slices.Contains(p.Items, other)) &&
			guard.Overlap(other.Path, it.Path) {
			return fmt.Errorf("%s would share %s with %s: extract its files with --to", it.Ref(), it.Path, other.Ref())
		}
	}
	return nil
}

// checkStart looks for what would keep the claim's pods from starting on this server.
func (r Restorer) checkStart(ctx context.Context, p *Plan, it *Item) error {
	if p.node.Spec.Unschedulable {
		p.note("%s is cordoned or in maintenance, so no pod starts here until that ends", p.node.Name)
	}
	pods, err := it.Pods(ctx, r.Kube)
	for _, pod := range slices.DeleteFunc(pods, finished) {
		if ok, _ := nodeaffinity.GetRequiredNodeAffinity(&pod).Match(&p.node); !ok { // an invalid one matches nothing
			p.note("pod %s won't start until its node selector or affinity allows %s", pod.Name, p.node.Name)
		}
		for _, v := range pod.Spec.Volumes {
			if v.HostPath != nil && it.Server != p.node.Name {
				p.note("pod %s also uses the hostPath %s, which isn't restored", pod.Name, v.HostPath.Path)
			}
			switch other := p.leftBehind(pod.Namespace, v.PersistentVolumeClaim); {
			case other == nil:
			case it.Backup.ID != "" && p.known[other.UID].Last != nil:
				return fmt.Errorf("pod %s also needs %s, which is on %s: name that claim too", pod.Name, other.Ref(),
					other.Server)
			default:
				p.note("pod %s also needs %s, which is on %s. To start without its files: sudo shimctl volumes release %[2]s",
					pod.Name, other.Ref(), other.Server)
			}
		}
	}
	return err
}

// leftBehind returns the claim if it stays on another server.
func (p *Plan) leftBehind(namespace string, claim *core.PersistentVolumeClaimVolumeSource) *Item {
	for _, it := range p.all {
		if claim != nil && it.Ref() == namespace+"/"+claim.ClaimName && it.Server != "" && it.Server != p.node.Name &&
			!slices.Contains(p.Items, it) {
			return it
		}
	}
	return nil
}
