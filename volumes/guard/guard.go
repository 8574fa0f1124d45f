// Package guard keeps pods from starting on a missing or outdated volume. It needs no API server, and
// deletes no volume's files.
package guard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/internal/k3s/k3sdata"
	"kineshim/volumes"
)

// Stored is volumes.List for when k3s is stopped.
func Stored(ctx context.Context, kv etcdserverpb.KVClient) ([]volumes.Volume, error) {
	claims, claimsErr := k3sdata.Objects[core.PersistentVolumeClaim](ctx, kv, "/registry/persistentvolumeclaims/")
	pvs, pvsErr := k3sdata.Objects[core.PersistentVolume](ctx, kv, "/registry/persistentvolumes/")
	nodes, nodesErr := k3sdata.Objects[core.Node](ctx, kv, "/registry/minions/")
	return volumes.From(claims, pvs, nodes), errors.Join(claimsErr, pvsErr, nodesErr)
}

// Retire sets aside and blocks this server's directories whose claims have since been restored elsewhere.
func Retire(ctx context.Context, h volumes.Host, kv etcdserverpb.KVClient, out io.Writer) error {
	local, err := h.Local()
	if err != nil {
		return err
	}
	catalog, err := volumes.LoadCatalog(ctx, kv)
	for uid, own := range local {
		if e := catalog[uid]; own.Source.Server == h.Server && e.Source.Generation > own.Source.Generation {
			err = errors.Join(err, retire(ctx, h, e, out))
		}
	}
	return err
}

func retire(ctx context.Context, h volumes.Host, e volumes.Entry, out io.Writer) error {
	ctx, giveUp := context.WithCancel(ctx)
	defer giveUp()
	lock, err := h.Lock(ctx, e.UID, giveUp)
	if errors.Is(err, context.Canceled) { // a restore may hold it for hours; the next run tries again
		return nil
	}
	if err != nil {
		return err
	}
	defer lock.Close()
	local, err := h.Local() // a restore may just have brought the claim back
	own := local[e.UID].Source
	if err != nil || own.Generation >= e.Source.Generation {
		return err
	}
	found, err := Inspect(h, own.Path)
	if err != nil {
		return err
	}
	if found.Is(own) && found.Directory != e.Source.Directory {
		fmt.Fprintf(out, "%s has moved to %s.\n", e.Ref(), e.Source.Server)
		if err := block(h, own.Path, out); err != nil {
			return err
		}
	}
	return h.Record(e) // so an operator can move the directory back, and release it
}

// BeforeStart blocks this server's volumes that have a backup, but not their files. backups may add to
// the catalog.
func BeforeStart(ctx context.Context, h volumes.Host, kv etcdserverpb.KVClient, backups []volumes.Backup,
	out io.Writer) error {
	known, err := h.Known(ctx, kv, backups)
	if err != nil || len(known) == 0 {
		return err
	}
	local, err := h.Local()
	if err != nil {
		return err
	}
	all, err := Stored(ctx, kv)
	// The state directory makes later starts check too, when the Node may have another name.
	errs := []error{err, os.MkdirAll(h.StateDir, 0o700), Retire(ctx, h, kv, out)}
	for _, v := range all {
		_, recorded := local[v.UID]
		if v.Server == h.Server && known[v.UID].Last != nil {
			errs = append(errs, blockIfLost(h, v, known[v.UID], recorded, out))
		}
		if recorded || known[v.UID].Last != nil { // a restored datastore may know less
			errs = append(errs, volumes.Publish(ctx, kv, known[v.UID]))
		}
	}
	return errors.Join(errs...)
}

func blockIfLost(h volumes.Host, v volumes.Volume, e volumes.Entry, recorded bool, out io.Writer) error {
	found, err := Inspect(h, v.Path)
	if err != nil {
		return fmt.Errorf("check %s: %w", v.Ref(), err)
	}
	// On a machine that has had the volume, an empty directory may be the mount point of a disk that is late.
	if found != (Content{}) && (!found.Empty || recorded || found.Is(e.Source)) {
		return nil
	}
	if err := block(h, v.Path, out); err != nil {
		return fmt.Errorf("%s has a backup, but no files: %w. If that is a mount point, unmount it", v.Ref(), err)
	}
	fmt.Fprintf(out, "%s is blocked, because its files are missing: run sudo shimctl volumes restore %[1]s\n", v.Ref())
	return nil
}
