package restore

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"path/filepath"
	"sync"
	"time"

	core "k8s.io/api/core/v1"

	"kineshim/internal/fsutil"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
)

// save stores the manifests for the operator, and the journal. It replaces any earlier journal, which
// makes a slower operation on the other server fail.
func (o *operation) save(ctx context.Context, it *Item) error {
	if err := o.saveManifests(it); err != nil {
		return err
	}

	j := volumes.Journal{PV: it.PV, From: it.Server, Target: it.target, Operation: o.plan.Operation, Began: time.Now()}
	j.Generation = o.plan.known[it.UID].Source.Generation
	j.Outage, j.LastAlive = it.outage, o.plan.lastAlive()
	if it.Holder == "" {
		j.Backup = it.Backup.ID
	}
	if j.Operation == volumes.Move {
		j.Heartbeat, j.ReadyPods = j.Began, it.readyPods
	}
	j.Application = o.app.refs()

	return k3sdata.Update(ctx, o.KV, volumes.JournalPrefix+it.UID, func([]byte) ([]byte, error) {
		return json.Marshal(j)
	})
}

// startHeartbeat lets the daemons tell a slow move from a dead one. The caller holds the claims' locks.
func (o *operation) startHeartbeat(ctx context.Context) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for timers.Sleep(ctx, o.HeartbeatEvery) {
			_ = o.app.each(ctx, o.renew) // a lasting failure raises the alarm
		}
	})

	return func() {
		cancel()
		running.Wait()
	}
}

func (o *operation) renew(ctx context.Context, it *Item) error {
	return k3sdata.Update(ctx, o.KV, volumes.JournalPrefix+it.UID, func(old []byte) ([]byte, error) {
		var j volumes.Journal
		if json.Unmarshal(old, &j) != nil || j.Target.Server != o.Host.Server {
			return old, nil
		}
		j.Heartbeat = time.Now()
		return json.Marshal(j)
	})
}

func (r Restorer) saveManifests(it *Item) error {
	it.PV.SetGroupVersionKind(core.SchemeGroupVersion.WithKind("PersistentVolume"))
	it.PVC.SetGroupVersionKind(core.SchemeGroupVersion.WithKind("PersistentVolumeClaim"))
	list := fields{"apiVersion": "v1", "kind": "List", "items": []any{it.PV, it.PVC}}
	manifests, err := json.MarshalIndent(list, "", "  ")
	if err != nil {
		return err
	}

	path := filepath.Join(r.Host.StateDir, "replaced", url.PathEscape(string(it.PV.UID))+".json")
	if err := fsutil.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return err
	}
	if err := fsutil.WriteDurably(path, manifests, 0o600); err != nil {
		return err
	}

	fmt.Fprintf(r.Out, "The manifests of %s are saved in %s\n", it.Ref(), path)
	return nil
}

// ownJournal parses a claim's journal, and requires that it is still this operation's.
func ownJournal(value []byte, it *Item) (j volumes.Journal, _ error) {
	if value == nil {
		return j, volumes.ErrTakenOver
	}
	if err := json.Unmarshal(value, &j); err != nil {
		return j, fmt.Errorf("read %s: %w", volumes.JournalPrefix+it.UID, err)
	}
	if !j.Target.Is(it.target) {
		return j, volumes.ErrTakenOver
	}
	return j, nil
}

func (r Restorer) requireOwnJournal(ctx context.Context, it *Item) error {
	value, err := k3sdata.Value(ctx, r.KV, volumes.JournalPrefix+it.UID)
	if err != nil {
		return err
	}
	_, err = ownJournal(value, it)
	return err
}

// recordTarget sets it.target, also in the journal.
func (r Restorer) recordTarget(ctx context.Context, it *Item, target volumes.Source) error {
	err := k3sdata.Update(ctx, r.KV, volumes.JournalPrefix+it.UID, func(old []byte) ([]byte, error) {
		j, err := ownJournal(old, it)
		if err != nil {
			return nil, err
		}
		j.Backup = it.Backup.ID
		j.Target = target
		return json.Marshal(j)
	})
	it.target = target
	return err
}

// finish deletes the journal once the claim is bound. A journal with that very PV belongs to a later
// operation, and may soon be the PV's only copy.
func (r Restorer) finish(ctx context.Context, it *Item) error {
	if err := r.awaitPhase(ctx, it, core.ClaimBound); err != nil {
		return err
	}

	replaced := it.PV
	if it.bound {
		replaced = it.unfinished.PV
	}
	if replaced == nil {
		return nil
	}

	return k3sdata.Update(ctx, r.KV, volumes.JournalPrefix+it.UID, func(old []byte) ([]byte, error) {
		var j volumes.Journal
		if json.Unmarshal(old, &j) == nil && j.PV != nil && j.PV.UID != replaced.UID {
			return old, nil
		}
		return nil, nil
	})
}
