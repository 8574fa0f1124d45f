package guard

import (
	"context"
	"errors"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/fsutil"
	"kineshim/volumes"
)

// forgetDeleted unblocks the paths of deleted claims, so that they can be provisioned again, and
// drops their records, so that WithoutDatastore doesn't block them. If a restore of the datastore
// brings a claim back, BeforeStart finds it in the catalog. local must have been read first.
func forgetDeleted(ctx context.Context, h volumes.Host, kv etcdserverpb.KVClient, local volumes.Catalog) error {
	if len(local) == 0 {
		return nil
	}
	stored, err := readObjects(ctx, kv)
	if err != nil || len(stored.nodes) == 0 { // an empty datastore may be waiting for its restore
		return err
	}

	exists := map[string]bool{}
	for _, claim := range stored.claims {
		exists[string(claim.UID)] = true
	}
	var usedPaths []string
	for _, pv := range stored.pvs {
		if server, path := volumes.Locate(&pv, stored.nodes); server == h.Server {
			usedPaths = append(usedPaths, path)
		}
	}

	for uid, e := range local {
		hasPV := slices.ContainsFunc(usedPaths, func(path string) bool { return Overlap(path, e.Source.Path) })
		if !exists[uid] && !hasPV {
			err = errors.Join(err, forget(h, e))
		}
	}
	return err
}

// forget keeps the record while the directory may still exist, since the record identifies it.
func forget(h volumes.Host, e volumes.Entry) error {
	found, err := fsutil.Within(fsutil.ExternalTimeout, "inspect", e.Source.Path, func(path string) (Content, error) {
		return Inspect(h, path)
	})
	if mayExist := err != nil || found.Directory != ""; mayExist {
		return nil
	}

	if found.Blocked {
		if err := unblock(h, e.Source.Path); err != nil {
			return err
		}
	}
	return h.Forget(e.UID)
}
