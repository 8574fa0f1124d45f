// Package guard keeps pods from starting on a missing or outdated volume. It needs no API server, and
// deletes no volume's files.
package guard

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	core "k8s.io/api/core/v1"

	"kineshim/k3s/k3sdata"
	"kineshim/volumes"
)

// Stored is volumes.List for when k3s is stopped.
func Stored(ctx context.Context, kv etcdserverpb.KVClient) ([]volumes.Volume, error) {
	stored, err := readObjects(ctx, kv)
	return volumes.From(stored.claims, stored.pvs, stored.nodes), err
}

// objects are the Kubernetes objects that make up volumes.
type objects struct {
	claims []core.PersistentVolumeClaim
	pvs    []core.PersistentVolume
	nodes  []core.Node
}

func readObjects(ctx context.Context, kv etcdserverpb.KVClient) (objects, error) {
	claims, claimsErr := k3sdata.Objects[core.PersistentVolumeClaim](ctx, kv, "/registry/persistentvolumeclaims/")
	pvs, pvsErr := k3sdata.Objects[core.PersistentVolume](ctx, kv, "/registry/persistentvolumes/")
	nodes, nodesErr := k3sdata.Objects[core.Node](ctx, kv, "/registry/minions/")
	return objects{claims, pvs, nodes}, errors.Join(claimsErr, pvsErr, nodesErr)
}

// Retire sets aside and blocks this server's directories whose claims have since been restored
// elsewhere. It also unblocks the paths of deleted claims.
func Retire(ctx context.Context, h volumes.Host, kv etcdserverpb.KVClient, out io.Writer) error {
	local, err := h.Local()
	if err != nil {
		return err
	}
	catalog, err := volumes.LoadCatalog(ctx, kv)
	for uid, own := range local {
		if e := catalog[uid]; own.Source.Server == h.Server && e.Source.Generation > own.Source.Generation {
			err = errors.Join(err, retire(ctx, h, kv, e, out))
		}
	}
	return errors.Join(err, forgetDeleted(ctx, h, kv, local))
}

func retire(ctx context.Context, h volumes.Host, kv etcdserverpb.KVClient, e volumes.Entry, out io.Writer) error {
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
	all, err := Stored(ctx, kv)
	if err != nil {
		return err
	}
	if found.Is(own) && superseded(found, e, all) {
		fmt.Fprintf(out, "%s has moved to %s.\n", e.Ref(), e.Source.Server)
		if err := block(h, own.Path, out); err != nil {
			return err
		}
		if err := MarkIfMoved(h, own, e); err != nil {
			return err
		}
	}
	return h.Record(e) // so an operator can move the directory back, and release it
}

// superseded reports whether a restore or release on another server has replaced a directory, and no other
// claim uses it. A renamed server still has the source's directory.
func superseded(found Content, e volumes.Entry, all []volumes.Volume) bool {
	return found.Directory != "" && found.Directory != e.Source.Directory && found.Server != e.Source.Server &&
		e.Source.Generation > 1 && !slices.ContainsFunc(all, func(v volumes.Volume) bool {
		return v.UID != e.UID && v.Server == found.Server && Overlap(v.Path, found.Path)
	})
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
	if err != nil { // the list may lack volumes, for example if their objects are compressed
		err = errors.Join(err, WithoutDatastore(h, out))
	}

	// The state directory makes later starts check too, when the Node may have another name.
	errs := []error{err, os.MkdirAll(h.StateDir, 0o700), Retire(ctx, h, kv, out)}
	for _, v := range all {
		_, recorded := local[v.UID]
		if v.Server == h.Server && known[v.UID].Last != nil {
			errs = append(errs, blockIfLost(h, v.Path, known[v.UID], recorded, all, out))
		}
		if recorded || known[v.UID].Last != nil { // a restored datastore may know less
			errs = append(errs, volumes.Publish(ctx, kv, known[v.UID]))
		}
	}
	return errors.Join(errs...)
}

// WithoutDatastore is BeforeStart for the volumes that this server has recorded as its own.
func WithoutDatastore(h volumes.Host, out io.Writer) error {
	local, err := h.Local()
	for _, e := range local {
		if e.Source.Server == h.Server && e.Last != nil {
			err = errors.Join(err, blockIfLost(h, e.Source.Path, e, true, nil, out))
		}
	}
	return err
}

func blockIfLost(h volumes.Host, path string, e volumes.Entry, recorded bool, all []volumes.Volume,
	out io.Writer) error {
	found, err := Inspect(h, path)
	if err != nil {
		return fmt.Errorf("check %s: %w", e.Ref(), err)
	}
	// On a machine that has had the volume, an empty directory may be the mount point of a disk that is late.
	missing := found == Content{} || found.Empty && !recorded && !found.Is(e.Source)
	if !missing && !superseded(found, e, all) {
		return nil
	}
	if err := block(h, path, out); err != nil {
		return fmt.Errorf("%s lacks its current files: %w. If that is a mount point, unmount it", e.Ref(), err)
	}

	remedy := e.RemedyFor(volumes.Source{Server: h.Server}, false)
	fmt.Fprintf(out, "%s is blocked, because it lacks its current files. %s\n", e.Ref(), remedy)
	return nil
}
