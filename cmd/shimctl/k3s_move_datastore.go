package main

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/k3s/k3sdata"
	"kineshim/proto"
)

// moveDatastore implements k3smove.Datastore with the code of import, export and snapshot save.
type moveDatastore struct {
	etcdserverpb.KVClient
	app  *app
	node *node
	// incomplete allows an import without the writes that are only in etcd's WAL.
	incomplete bool
}

// withCopy reads a source, and calls use with the copy.
func (d *moveDatastore) withCopy(ctx context.Context, name string, use func(source, *sourceCopy) error) error {
	src, err := d.app.findSource(ctx, name, sourceAccess{})
	if err != nil {
		return err
	}
	defer src.close()
	copied, err := d.app.copySource(ctx, src)
	if err != nil {
		return fmt.Errorf("%s: %w", src.name, err)
	}
	defer copied.close()
	return use(src, copied)
}

func (d *moveDatastore) Preview(ctx context.Context, name string) (c *k3sdata.Cluster, err error) {
	err = d.withCopy(ctx, name, func(src source, copied *sourceCopy) error {
		fmt.Fprint(d.app.stdout, copied.render(src), d.app.oversizeWarning(ctx, d.node, copied.large))
		fmt.Fprintf(d.app.stdout, "Importing this takes about %s.\n", showMillis(copied.estimate().Milliseconds()))
		c = &copied.cluster
		return nil
	})
	return c, err
}

func (d *moveDatastore) BecomePrimary(ctx context.Context) error {
	st, err := d.node.control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return explainCallError(d.node.socket, err)
	}
	if st.GetPrimary() == st.GetNode() {
		return nil
	}
	return d.app.promote(ctx, d.node, &proto.PromoteRequest{Node: st.GetNode(), Operator: operator()}, defaultPromoteWait)
}

// heartbeatPrefixes are the keys whose last write doesn't matter.
var heartbeatPrefixes = []string{registry + "leases/", registry + "masterleases/", registry + "events/"}

// checkUnreadWrites returns an error if a stopped etcd has writes that the copy lacks, and that
// nothing would repeat.
func checkUnreadWrites(src source) error {
	if src.found == nil {
		return nil
	}
	for _, key := range src.found.UnreadKeys {
		if !slices.ContainsFunc(heartbeatPrefixes, func(p string) bool { return strings.HasPrefix(key, p) }) {
			return fmt.Errorf("etcd stopped before it had stored its last write to %q in its database. "+
				"Run this again once etcd has been running, or add --incomplete to lose that write", key)
		}
	}
	return nil
}

func (d *moveDatastore) Import(ctx context.Context, name string) error {
	return d.withCopy(ctx, name, func(src source, copied *sourceCopy) error {
		fmt.Fprint(d.app.stdout, src.warnings())
		if err := checkUnreadWrites(src); err != nil && !d.incomplete {
			return err
		}
		r, err := d.app.uploadImport(ctx, d.node, copied, importOptions{replace: true})
		if err != nil {
			return err
		}
		if err := d.app.compareImport(ctx, d.node, copied, r.GetRevision()); err != nil {
			return err
		}
		fmt.Fprintf(d.app.stdout, "Imported %d keys in %s. All of them match the source.\n%s",
			r.GetKeys(), showMillis(r.GetTookMs()), revisionWarning(r.GetRevision()))
		later, err := d.app.laterRevision(ctx, src)
		if err == nil && later != copied.header.Revision {
			err = fmt.Errorf("%s has changed during the import: stop every k3s that uses it", src.name)
		}
		return err
	})
}

func (d *moveDatastore) Save(ctx context.Context, path string) error {
	return d.app.saveSnapshot(ctx, path, false)
}

func (d *moveDatastore) Export(ctx context.Context, path string) error {
	return d.app.exportSQLite(ctx, path)
}
