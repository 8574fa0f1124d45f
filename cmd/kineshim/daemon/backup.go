package daemon

import (
	"context"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup"
	"kineshim/backup/backupconfig"
	"kineshim/databases/appdump"
	"kineshim/internal/config"
	"kineshim/internal/damage"
	pb "kineshim/proto"
	"kineshim/status/words"
)

// createBackup creates the manager of backups, which the servers and the monitor need.
func (n *node) createBackup(context.Context) (stop func() error, err error) {
	own := n.endpoint.OwnConn()
	collector := &backupconfig.Collector{
		Path: n.cfgPath, Current: n.config.Current, Datastore: etcdserverpb.NewKVClient(own),
	}
	n.hostFiles = &backupconfig.HostFiles{
		Node: n.cfg.Name, Other: n.cfg.Other(), DataDir: n.cfg.DataDir, Peer: pb.NewHostFilesPeerClient(n.peer),
	}
	n.backup = backup.New(backup.Config{
		Node: n.cfg.Name, Other: n.cfg.Other(), Cluster: n.id.ClusterID, DataDir: n.cfg.DataDir, Log: n.log,
		Settings: n.config.Current, Data: n.backupData, Primary: n.agent.Gate.Admits,
		Leases: etcdserverpb.NewLeaseClient(own), Peer: pb.NewBackupPeerClient(n.peer), Describe: collector.Describe,
		Databases: n.databases(), Say: words.Say, Rehearsal: n.isRehearsal(),
		Damage: func() damage.Verdict { return n.agent.State().Postgres.Data.Damage },
		LastForced: func() uint64 {
			rec, _ := n.raft.Record()
			return rec.LastLossyEpoch()
		},
	})
	n.observed.Backup = n.backup
	return nil, nil
}

func (n *node) databases() appdump.Databases {
	return appdump.Databases{
		Postgres: n.pg, IsPrimary: n.agent.Gate.Admits, Upgrading: n.agent.Copied,
		Applications: func() []config.Application { return n.config.Current().Applications.Databases },
		Disconnect:   func(pids []int) { n.applications.Load().Disconnect(pids) },
		CheckSpace:   func() error { return n.applications.Load().CheckSpace() },
		ReportLoad:   n.agent.ReportDatabaseLoad,

		CheckSpareSpace: func() error { return n.applications.Load().CheckSpareSpace() },
	}
}

func (n *node) backupData() (backup.Data, bool) {
	if n.replica == nil {
		return nil, false
	}
	return n.replica.Export()
}
