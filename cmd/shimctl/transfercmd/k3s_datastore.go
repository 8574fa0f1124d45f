package transfercmd

import (
	"context"
	"fmt"
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/snapshot/transfer"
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
func (d *moveDatastore) withCopy(ctx context.Context, name string,
	use func(*transfer.Source, *transfer.Copy) error) error {
	src, err := findSource(ctx, d.app, name, transfer.Access{})
	if err != nil {
		return err
	}
	defer src.Close()
	if src.Found != nil {
		src.Found.Original = true // k3smove only names k3s's own datastore
	}

	copied, err := copySource(ctx, d.app, src)
	if err != nil {
		return fmt.Errorf("%s: %w", src.Name, err)
	}
	defer copied.Close()
	return use(src, copied)
}

func (d *moveDatastore) Preview(ctx context.Context, name string) (c *k3sdata.Cluster, err error) {
	err = d.withCopy(ctx, name, func(src *transfer.Source, copied *transfer.Copy) error {
		fmt.Fprint(d.app.Stdout, renderCopy(copied, src), oversizeWarning(ctx, d.app, d.node, copied.Large))
		fmt.Fprintf(d.app.Stdout, "Importing this takes about %s.\n", render.Millis(copied.Estimate().Milliseconds()))
		c = &copied.Cluster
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

func (d *moveDatastore) Import(ctx context.Context, name string) error {
	return d.withCopy(ctx, name, func(src *transfer.Source, copied *transfer.Copy) error {
		fmt.Fprint(d.app.Stdout, renderWarnings(src.Warnings()))
		if err := src.CheckUnreadWrites(); err != nil && !d.incomplete {
			return err
		}
		r, sent, err := uploadOf(copied, true).run(ctx, d.app, d.node)
		if err != nil {
			return err
		}
		if err := compareImport(ctx, d.app, d.node, sent, r.GetRevision()); err != nil {
			return err
		}
		fmt.Fprintf(d.app.Stdout, "Imported %d keys in %s. All of them match the source.\n%s",
			r.GetKeys(), render.Millis(r.GetTookMs()), revisionWarning(r.GetRevision()))
		later, err := laterRevision(ctx, d.app, src)
		if err == nil && later != copied.Header.Revision {
			err = fmt.Errorf("%s has changed during the import: stop every k3s that uses it", src.Name)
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
