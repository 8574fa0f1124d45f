package refill

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"
	core "k8s.io/api/core/v1"

	"kineshim/backup/undelete"
	"kineshim/internal/timers"
	"kineshim/volumes"
	"kineshim/volumes/restore"
	"kineshim/workloads/kube"
)

// bindTimeout allows the provisioner to pull the image of its helper pod.
const bindTimeout = 5 * time.Minute

// Restore implements undelete.Files.
func (f Files) Restore(ctx context.Context, c undelete.Claim) error {
	r, err := f.Open(ctx)
	if err != nil {
		return err
	}
	if c.Ours {
		if c.Live, err = f.awaitVolume(ctx, r, c.Live); err != nil {
			return err
		}
	}
	if wanted, err := f.stillWanted(ctx, c); !wanted {
		return err
	}

	known, err := volumes.LoadCatalog(ctx, f.KV)
	if err != nil {
		return err
	}
	b, err := f.backupOf(ctx, c.Deleted, known)
	if err != nil {
		return err
	}
	r.Backups = []volumes.Backup{b}

	// The download may take hours, in which a tool may start the application.
	extract := r.Extract
	r.Extract = func(ctx context.Context, b volumes.Backup, dir string) error {
		if err := extract(ctx, b, dir); err != nil {
			return err
		}
		if wanted, err := f.stillWanted(ctx, c); !wanted {
			return errors.Join(errors.New("it has changed during the download"), err)
		}
		return f.removeIfEmpty(ctx, c.Live)
	}

	p, err := r.Plan(ctx, restore.Request{
		Operation: volumes.Restore, Claims: []string{b.Ref()}, At: b.Time, Flags: f.restoreFlags(b),
	})
	if err != nil {
		return err
	}
	return f.Run(ctx, r, p)
}

// stillWanted returns an obstacle as an error.
func (f Files) stillWanted(ctx context.Context, c undelete.Claim) (bool, error) {
	v, err := f.Judge(ctx, c)
	if err == nil && v.Obstacle != "" {
		return false, errors.New(v.Obstacle)
	}
	return v.Node != "", err
}

// awaitVolume waits until the claim has been bound. During an interrupted restore, it is Lost instead.
func (f Files) awaitVolume(ctx context.Context, r restore.Restorer,
	claim *core.PersistentVolumeClaim) (*core.PersistentVolumeClaim, error) {
	fmt.Fprintf(r.Out, "Waiting for the volume of %s.\n", identify(claim).Ref())
	for began := time.Now(); time.Since(began) < bindTimeout; {
		live, err := kube.Get[core.PersistentVolumeClaim](ctx, f.Kube, volumes.Claims.In(claim.Namespace), claim.Name)
		switch {
		case err != nil:
			return nil, err
		case live.UID != claim.UID:
			return nil, errors.New("it has been replaced meanwhile")
		case live.Status.Phase == core.ClaimBound || live.Status.Phase == core.ClaimLost:
			return live, nil
		case !timers.Sleep(ctx, r.Poll):
			return nil, ctx.Err()
		}
	}
	return nil, fmt.Errorf("it has no volume after %v. This shows why: sudo k3s kubectl -n %s describe pvc %s",
		bindTimeout, claim.Namespace, claim.Name)
}

// removeIfEmpty removes the provisioner's directory, which the restore would keep as replaced files.
func (f Files) removeIfEmpty(ctx context.Context, claim *core.PersistentVolumeClaim) error {
	v, err := f.volume(ctx, identify(claim))
	if err != nil {
		return err
	}
	if parent, err := f.Host.OpenParent(v.Path); err == nil {
		_ = unix.Unlinkat(int(parent.Fd()), filepath.Base(v.Path), unix.AT_REMOVEDIR) // otherwise it is set aside
		parent.Close()
	}
	return nil
}
