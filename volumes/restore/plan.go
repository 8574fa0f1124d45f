// Package restore gives claims a directory on this server, and binds them to it. The files come
// from a backup or from the other server, or are here already. See ../DESIGN.md.
package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/volumes"
	"kineshim/volumes/guard"
	"kineshim/workloads/kube"
)

// Restorer works on the server where it runs.
type Restorer struct {
	Extractor
	Host volumes.Host
	// Member is this server's name in kineshim, which may differ from its Node's.
	Member  string
	Kube    *kube.Client
	KV      etcdserverpb.KVClient
	Backups []volumes.Backup
	// RequireOff returns an error unless there is proof, at this moment, that a Node's machine is off.
	RequireOff func(ctx context.Context, node string) error
	// Poll is the time between the checks of a wait.
	Poll time.Duration
	// Uploading gets the bytes that a move's source has uploaded for the current request.
	Uploading func(bytes int64)
	// HeartbeatEvery and ReadyTimeout are the constants of package volumes, except in tests.
	HeartbeatEvery, ReadyTimeout time.Duration
	// BackUp backs up the claims of an application that has moved here.
	BackUp func(ctx context.Context, claims []string) error
}

// Request selects claims by name or by server. A restore or a move adds the claims that their pods
// would lack on this server.
type Request struct {
	Operation volumes.Operation
	Claims    []string
	Server    string
	// At is zero for the last backup.
	At time.Time
	// Flags are appended to the command that repeats the request. They begin with a space.
	Flags string
	// Recovery is set for a restore that no operator has asked for.
	Recovery *Recovery
}

// Recovery stands in for the operator.
type Recovery struct {
	// LastAlive is the lost server's last sign of life.
	LastAlive time.Time
	// Confirm is asked until the first PV is deleted. With ErrCalledOff, the restore is abandoned.
	Confirm func(context.Context) error
	// Applications has the claims that change together even if they share no pod, as NAMESPACE/NAME.
	Applications [][]string
	// Running has the claims of the recoveries that run meanwhile. Their downloads need space too.
	Running Application
}

// ErrCalledOff means that a recovery is no longer allowed.
var ErrCalledOff = errors.New("the recovery is called off")

// lastAlive returns the zero time for an operator's request.
func (q Request) lastAlive() time.Time {
	if q.Recovery == nil {
		return time.Time{}
	}
	return q.Recovery.LastAlive
}

// Item is one claim of a plan. Its Volume is as it was before any interrupted attempt.
type Item struct {
	volumes.Volume
	// Backup has the wanted files. It has no ID if the claim gets Here or an empty directory, and
	// while a move waits for its snapshot.
	Backup volumes.Backup
	// Here is what this server has at the volume's path.
	Here guard.Content
	// Holder is the server from which a move must fetch the files, if any.
	Holder string

	// installed means that Here has the wanted files, and bound that the claim uses them.
	installed, bound bool
	// unfinished is the journal of an interrupted attempt; lost means that it has deleted the PV.
	unfinished volumes.Journal
	lost       bool
	// deleted is like lost, but includes a PV that is still terminating, or has been replaced. If a
	// tool has replaced it, the deletion only counts once the claim has its new source.
	deleted bool
	// outage is nil unless the operation depends on the claim's server being down.
	outage *volumes.Outage
	// target is the directory with the wanted files, once they are extracted.
	target volumes.Source
	// readyPods counts the pods that were ready before this or an interrupted move stopped them.
	readyPods int
}

func (it *Item) interrupted() bool { return it.unfinished.PV != nil }

// present reports whether this server has a directory at the volume's path.
func (it *Item) present() bool { return it.Here.Directory != "" }

// boundTo reports whether the claim has a PV on a server, and no operation has yet to replace it.
func (it *Item) boundTo(server string) bool {
	settled := !it.interrupted() || it.PV.Annotations[replacesAnnotation] == string(it.unfinished.PV.UID)
	return settled && it.Server == server
}

// Application has claims that share a pod, or that a Recovery joins. They change together or not at
// all.
type Application []*Item

func (a Application) String() string { return volumes.Refs(a) }

// Bytes returns the size of the files to transfer, as far as it is known.
func (a Application) Bytes() (sum int64) {
	for _, it := range a {
		sum += it.Backup.Bytes
	}
	return sum
}

// ApplicationError is about all claims of an application.
type ApplicationError struct {
	Application Application
	Err         error
}

func (e *ApplicationError) Error() string { return e.Application.String() + ": " + e.Err.Error() }

func (a Application) those(keep func(*Item) bool) Application {
	return slices.DeleteFunc(slices.Clone(a), func(it *Item) bool { return !keep(it) })
}

func (a Application) refs() (all []string) {
	for _, it := range a {
		all = append(all, it.Ref())
	}
	return all
}

func (a Application) unbound() Application { return a.those(func(it *Item) bool { return !it.bound }) }

// Plan is what Run will do.
type Plan struct {
	Request
	// Applications are sorted by size, the smallest first.
	Applications []Application
	// Notes are for the operator to read before confirming.
	Notes []string
	// Refused says why some of the selected applications are left out.
	Refused error
	// Refusals has the same by claim, as NAMESPACE/NAME.
	Refusals map[string]error

	cluster
}

func (p *Plan) note(format string, args ...any) {
	if text := fmt.Sprintf(format, args...); !slices.Contains(p.Notes, text) {
		p.Notes = append(p.Notes, text)
	}
}

// Plan changes nothing. It refuses each application that can't be changed safely and completely.
func (r Restorer) Plan(ctx context.Context, q Request) (*Plan, error) {
	c, err := r.load(ctx, q.Claims)
	if err != nil {
		return nil, err
	}
	if q.Server, err = c.nodeOf(q.Server, r.Backups); err != nil {
		return nil, err
	}
	p := &Plan{Request: q, cluster: c, Refusals: map[string]error{}}

	var candidates []Application
	var refusals []error
	refuse := func(app Application, err error) {
		refusals = append(refusals, err)
		for _, it := range app {
			p.Refusals[it.Ref()] = err
		}
	}

	for _, selected := range c.applications(q) {
		app, err := r.planApplication(ctx, p, selected)
		if err != nil {
			refuse(selected, err)
		} else if len(app) > 0 {
			candidates = append(candidates, app)
		}
	}

	slices.SortStableFunc(candidates, func(a, b Application) int { return cmp.Compare(a.Bytes(), b.Bytes()) })
	for _, app := range candidates {
		if err := r.checkFit(p, app); err != nil {
			refuse(app, err)
		} else {
			p.Applications = append(p.Applications, app)
		}
	}

	// A silent server is the same refusal for all of its applications.
	p.Refused = errors.Join(slices.CompactFunc(refusals, func(a, b error) bool { return a.Error() == b.Error() })...)
	if len(candidates)+len(refusals)+len(p.Notes) == 0 {
		p.note("no volume is bound to %s", q.Server)
	}
	return p, nil
}

// planApplication returns those of the selected claims for which there is something to do.
func (r Restorer) planApplication(ctx context.Context, p *Plan, selected Application) (app Application, err error) {
	if r.skipsUnprotected(p, selected) {
		return nil, nil
	}
	for _, it := range selected {
		if err := checkClaim(it); err != nil {
			return nil, err
		}
		if it.Here, err = guard.Inspect(r.Host, it.Path); err != nil {
			return nil, fmt.Errorf("%s: %w", it.Ref(), err)
		}
	}

	switch p.Operation {
	case volumes.Move:
		app, err = r.planMove(p, selected)
	case volumes.Release:
		app, err = selected, r.planRelease(selected)
	default:
		app, err = r.planRestore(p, selected)
	}
	if err != nil {
		return nil, err
	}

	for _, it := range app {
		it.bound = it.installed && it.boundTo(r.Host.Server)
		it.outage = p.findOutage(it)
	}
	for _, it := range app.unbound() {
		if _, err := r.podsToStop(ctx, it); err != nil {
			return nil, err
		}
	}
	return app, r.checkStart(ctx, p, app)
}

func checkClaim(it *Item) error {
	const extract = "extract its files with sudo shimctl volumes restore --to"

	switch {
	case it.PVC.DeletionTimestamp != nil || it.ephemeral():
		return fmt.Errorf("%s would be deleted when its pods stop: %s", it.Ref(), extract)
	case it.PV == nil && it.PVC.Status.Phase == core.ClaimLost:
		return fmt.Errorf("the PersistentVolume of %s was deleted: recreate the claim, and restore it", it.Ref())
	case it.PV == nil:
		return fmt.Errorf("%s has no volume: start a pod that uses it, and run this again", it.Ref())
	case it.Path == "":
		return fmt.Errorf("%s isn't a directory on one server: %s", it.Ref(), extract)
	}
	return nil
}

// checkFit requires that an application's paths and space are free, after the plan's earlier ones.
func (r Restorer) checkFit(p *Plan, app Application) error {
	earlier := slices.Concat(p.Applications...)
	for _, other := range p.all {
		willBeHere := other.Server == r.Host.Server || slices.Contains(earlier, other) || slices.Contains(app, other)
		for _, it := range app {
			if willBeHere && other != it && guard.Overlap(other.Path, it.Path) {
				return fmt.Errorf("%s would share %s with %s: extract its files with sudo shimctl volumes restore --to",
					it.Ref(), it.Path, other.Ref())
			}
		}
	}

	if p.Recovery != nil {
		earlier = append(earlier, p.Recovery.Running...)
	}
	return r.checkSpace(earlier, app)
}
