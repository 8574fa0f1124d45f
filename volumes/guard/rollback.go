package guard

import (
	"context"
	"errors"
	"fmt"
	"io"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/volumes"
)

// Kept is what must survive a restore of the datastore, because the volumes' files don't go back with it.
type Kept struct {
	enabled bool
	catalog volumes.Catalog
}

// Keep reads it before the restore.
func Keep(ctx context.Context, kv etcdserverpb.KVClient) (Kept, error) {
	enabled, err := volumes.Enabled(ctx, kv)
	if err != nil {
		return Kept{}, err
	}
	catalog, err := volumes.LoadCatalog(ctx, kv)
	return Kept{enabled, catalog}, err
}

// Empty reports whether volumes have never been backed up, as in a new cluster. The restored data
// then decides whether they are.
func (k Kept) Empty() bool { return !k.enabled && len(k.catalog) == 0 }

// PutBack writes it after the restore, and names the claims that are bound to an outdated directory again.
func (k Kept) PutBack(ctx context.Context, kv etcdserverpb.KVClient, out io.Writer) error {
	if k.Empty() {
		return nil
	}
	for _, e := range k.catalog {
		if err := volumes.Publish(ctx, kv, e); err != nil {
			return err
		}
	}
	all, err := Stored(ctx, kv)
	for _, v := range all {
		if now := k.catalog[v.UID].Source.Server; now != "" && v.Server != "" && now != v.Server {
			fmt.Fprintf(out, "Warning: %s is bound to %s again, but its files have moved to %s.\n"+
				"  %[2]s blocks the old directory, unless that is a mount point or another claim uses it.\n"+
				"  When k3s is running, run on %[3]s: sudo shimctl volumes release %[1]s\n", v.Ref(), v.Server, now)
		}
	}
	if !k.enabled {
		fmt.Fprintln(out, "Volume backups were off, and stay off. To enable them: sudo shimctl backup setup --volumes")
	}
	return errors.Join(err, volumes.SetEnabled(ctx, kv, k.enabled))
}
