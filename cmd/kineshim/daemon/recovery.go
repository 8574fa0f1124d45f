package daemon

import (
	"context"
	"io"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/catalog"
	"kineshim/backup/recovery"
	"kineshim/internal/config/settings"
	"kineshim/k3s/k3sdata"
	"kineshim/kineshim/engine"
)

// createRecovery creates the worker that finishes kineshim init --from, which the control API needs.
func (n *node) createRecovery(context.Context) (stop func() error, err error) {
	kv := etcdserverpb.NewKVClient(n.endpoint.OwnConn())
	n.recovery = &recovery.Worker{
		Node: n.cfg.Name, Cluster: n.id.ClusterID, DataDir: n.cfg.DataDir, Log: n.log,
		Primary: n.agent.Gate.Admits, Settings: n.config.Current, Databases: n.databases(),
		History: func() (catalog.History, bool) {
			if data, ok := n.backupData(); ok {
				return catalog.HistoryOf(n.id.ClusterID, data.Lineage()), true
			}
			return "", false
		},
		Count: func(ctx context.Context) (keys, revision int64, err error) { return k3sdata.Count(ctx, kv) },
		RestoreKeys: func(ctx context.Context, snapshot io.Reader) error {
			_, err := n.endpoint.Restore(ctx, snapshot, engine.RestoreOptions{Bump: true, TempDir: n.cfg.DataDir})
			return err
		},
		Change: func(ctx context.Context, c settings.Change) error {
			_, _, err := n.settings.Change(ctx, c)
			return err
		},
	}
	n.observed.Recovery = n.recovery
	return nil, nil
}
