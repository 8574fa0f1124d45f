package transfercmd

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/k3s/k3sdata"
	"kineshim/proto"
)

// moveDatastore implements k3smove.Datastore with the code of import, export and snapshot save.
type moveDatastore struct {
	etcdserverpb.KVClient
	app  *command.App
	node *client.Node
	// incomplete allows an import without the writes in etcd's WAL that can't be applied.
	incomplete bool
}

// withCopy reads a source, and calls use with the copy.
func (d *moveDatastore) withCopy(ctx context.Context, name string, use func(source, *sourceCopy) error) error {
	src, err := findSource(ctx, d.app, name, sourceAccess{})
	if err != nil {
		return err
	}
	defer src.close()
	if src.found != nil {
		src.found.Original = true // k3smove only names k3s's own datastore
	}

	copied, err := copySource(ctx, d.app, src)
	if err != nil {
		return fmt.Errorf("%s: %w", src.name, err)
	}
	defer copied.close()
	return use(src, copied)
}

func (d *moveDatastore) Preview(ctx context.Context, name string) (c *k3sdata.Cluster, err error) {
	err = d.withCopy(ctx, name, func(src source, copied *sourceCopy) error {
		fmt.Fprint(d.app.Stdout, copied.render(src), oversizeWarning(ctx, d.app, d.node, copied.large))
		fmt.Fprintf(d.app.Stdout, "Importing this takes about %s.\n", render.Millis(copied.estimate().Milliseconds()))
		c = &copied.cluster
		return nil
	})
	return c, err
}

func (d *moveDatastore) BecomePrimary(ctx context.Context) error {
	st, err := d.node.Control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return client.ExplainCallError(d.node.Address, err)
	}
	if st.GetPrimary() == st.GetNode() {
		return nil
	}
	return d.node.Promote(ctx, d.app.Stdout, &proto.PromoteRequest{Node: st.GetNode(), Operator: client.Operator()},
		client.DefaultPromoteWait)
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
				"Run this again once k3s has been running on a majority of its servers, "+
				"or add --incomplete to lose that write", key)
		}
	}
	return nil
}

func (d *moveDatastore) Import(ctx context.Context, name string) error {
	return d.withCopy(ctx, name, func(src source, copied *sourceCopy) error {
		fmt.Fprint(d.app.Stdout, src.warnings())
		if err := checkUnreadWrites(src); err != nil && !d.incomplete {
			return err
		}
		r, sent, err := copied.upload(true).run(ctx, d.app, d.node)
		if err != nil {
			return err
		}
		if err := compareImport(ctx, d.app, d.node, sent, r.GetRevision()); err != nil {
			return err
		}
		fmt.Fprintf(d.app.Stdout, "Imported %d keys in %s. All of them match the source.\n%s",
			r.GetKeys(), render.Millis(r.GetTookMs()), revisionWarning(r.GetRevision()))
		later, err := laterRevision(ctx, d.app, src)
		if err == nil && later != copied.header.Revision {
			err = fmt.Errorf("%s has changed during the import: stop every k3s that uses it", src.name)
		}
		return err
	})
}

func (d *moveDatastore) Save(ctx context.Context, path string) error {
	return saveSnapshot(ctx, d.app, path)
}

func (d *moveDatastore) Export(ctx context.Context, path string) error {
	return exportSQLite(ctx, d.app, path)
}

func (d *moveDatastore) Databases(ctx context.Context) ([]*proto.DatabaseInfo, error) {
	ctx, cancel := context.WithTimeout(ctx, requestTimeout)
	defer cancel()
	r, err := proto.NewDatabasesClient(d.node.Conn).List(ctx, &proto.ListDatabasesRequest{})
	return slices.DeleteFunc(r.GetDatabases(), func(db *proto.DatabaseInfo) bool { return !db.Exists }), err
}
