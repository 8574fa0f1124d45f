// Package recovery restores a lost server's applications without an operator, if their owners have
// accepted the loss. It only decides: package restore does the work. See ../DESIGN.md.
package recovery

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	coordination "k8s.io/api/coordination/v1"
	core "k8s.io/api/core/v1"
	apierrors "k8s.io/apimachinery/pkg/api/errors"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	pb "kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
	"kineshim/workloads/rules"
)

// errUnconfirmed is often over within seconds, so it keeps the download.
var errUnconfirmed = errors.New("the witness hasn't confirmed the loss, or the server still has time to return")

var nodeLeases = kube.Resource{API: "/apis/coordination.k8s.io/v1", Plural: "leases"}.In(core.NamespaceNodeLease)

// Destination has the stored backups.
type Destination struct {
	restore.Extractor
	Backups []volumes.Backup
	Close   func() error
}

// Recoverer runs on the server that would survive. One Run may overlap with calls of Watch.
type Recoverer struct {
	// Restorer needs no backups, and no way to extract them.
	Restorer restore.Restorer
	// Open's Extractor calls downloaded with the bytes of its current extraction so far.
	Open     func(_ context.Context, downloaded func(bytes int64)) (Destination, error)
	Snapshot func(context.Context) (*rules.Cluster, error)
	Loss     func(context.Context) (*pb.LossVerdict, error)

	// Status returns the daemon's status, and Collection when a Node's kubelet deletes unused images:
	// at that usage of the directory's file system. LapseFile times the obstacles. Only Watch uses
	// these three.
	Status     func(context.Context) (*pb.StatusResponse, error)
	Collection func(ctx context.Context, node string) (dir string, percent int64)
	LapseFile  string

	// mu guards failures, which are by candidate, and the four fields after it.
	mu       sync.Mutex
	failures map[string]failure
	// running has the current attempts, the largest first.
	running []*attempt
	// began is when the current Run began. It is zero between two of them.
	began time.Time
	// restored has the workloads of the latest recoveries, of which the last has ended at ranAt.
	restored []string
	ranAt    time.Time

	// heardMu guards the file of lastHeard.
	heardMu sync.Mutex

	// These are the last results of Watch.
	forecast, recovered health.Condition
}

// observe reads the verdict last, since a sign of life ends it.
func (r *Recoverer) observe(ctx context.Context) (f facts, err error) {
	client, host := r.Restorer.Kube, r.Restorer.Host
	if f.verdict, err = r.Loss(ctx); err != nil {
		return f, err
	}
	if f.cluster, err = r.Snapshot(ctx); err != nil {
		return f, err
	}

	own := slices.IndexFunc(f.cluster.Nodes, func(n core.Node) bool { return n.Name == host.Server })
	if f.other = f.cluster.Server(f.verdict.GetServer()); f.other == nil || own < 0 {
		return f, errors.New(cmp.Or(f.verdict.GetObstacle(), "a server has no Node in Kubernetes"))
	}
	f.own = &f.cluster.Nodes[own]

	if f.volumes, err = volumes.List(ctx, client); err != nil {
		return f, err
	}
	f.unread = volumes.Inherit(ctx, client, f.volumes)
	if f.journals, err = volumes.LoadJournals(ctx, r.Restorer.KV); err != nil {
		return f, err
	}
	if f.catalog, err = host.Known(ctx, r.Restorer.KV, nil); err != nil {
		return f, err
	}

	switch lease, err := kube.Get[coordination.Lease](ctx, client, nodeLeases, f.other.Name); {
	case apierrors.IsNotFound(err):
	case err != nil:
		return f, err
	case lease.Spec.RenewTime != nil:
		f.renewed = lease.Spec.RenewTime.Time
	}

	reboot, err := unfinishedReboot(ctx, r.Restorer.KV)
	if err != nil {
		return f, err
	}

	if f.verdict, err = r.Loss(ctx); err != nil {
		return f, err
	}
	f.rebooted = f.wasStoppedBy(reboot)

	r.heardMu.Lock()
	defer r.heardMu.Unlock()
	f.heard, err = f.lastHeard(host.StateDir)
	return f, err
}

func (f facts) bytes(c candidate) (sum int64) {
	for _, b := range f.lastBackups(c) {
		sum += b.Bytes
	}
	return sum
}

func (f facts) lastBackups(c candidate) (all []volumes.Backup) {
	for _, v := range c.claims {
		if last := f.catalog[v.UID].Last; last != nil {
			all = append(all, *last)
		}
	}
	return all
}

// recover makes one attempt. beside has the claims of the larger applications that run meanwhile.
func (r *Recoverer) recover(ctx context.Context, f facts, a *attempt, beside restore.Application) (err error) {
	c := a.candidate
	destination, err := r.Open(ctx, a.currentBytes.Store)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, destination.Close()) }()

	restorer := r.Restorer
	restorer.Extractor = a.observing(destination.Extractor)
	if restorer.Backups, err = f.choose(c, destination.Backups); err != nil {
		return err
	}
	if c.NeedsProof == "" {
		restorer.RequireOff = needsNoProof
	}

	lastAlive := f.lastAlive()
	if i := slices.IndexFunc(c.claims, f.isRecovering); i >= 0 {
		lastAlive = f.journals[c.claims[i].UID].LastAlive
	}
	confirm := func(ctx context.Context) error { return r.confirm(ctx, c, lastAlive) }

	plan, err := restorer.Plan(ctx, restore.Request{Operation: volumes.Restore, Claims: c.refs(),
		Recovery: &restore.Recovery{
			LastAlive: lastAlive, Confirm: confirm, Applications: [][]string{c.refs()}, Running: beside,
		}})
	if err != nil {
		return err
	}

	r.mu.Lock()
	a.items = slices.Concat(plan.Applications...)
	r.mu.Unlock()

	return errors.Join(plan.Refused, restorer.Run(ctx, plan))
}

// needsNoProof lets a restore force-delete its own pods. Their replacements get another directory.
func needsNoProof(context.Context, string) error { return nil }

// confirm requires that the same recovery could still begin, for the same loss.
func (r *Recoverer) confirm(ctx context.Context, planned candidate, lastAlive time.Time) error {
	f, err := r.observe(ctx)
	if err != nil {
		return err
	}

	// Unlike an obstacle, this keeps the download.
	for _, v := range f.volumes {
		if v.OptInIsUnread() && slices.Contains(planned.refs(), v.Ref()) {
			return f.unread
		}
	}

	f.planned = planned.refs()
	all := f.candidates()
	i := slices.IndexFunc(all, func(c candidate) bool { return c.String() == planned.String() })
	switch {
	case i < 0 || (all[i].NeedsProof != "" && planned.NeedsProof == ""):
		return fmt.Errorf("%w: the application of %s has changed", restore.ErrCalledOff, planned)
	case all[i].Obstacle != "":
		return fmt.Errorf("%w: %s", restore.ErrCalledOff, all[i].Obstacle)
	case !f.silentFor(healthcode.RecoveryAfter) || !f.lastAlive().Equal(lastAlive):
		return fmt.Errorf("%s: %w", planned, restore.ErrSourceAlive)
	case !f.permits(all[i]):
		return errUnconfirmed
	}
	return nil
}
