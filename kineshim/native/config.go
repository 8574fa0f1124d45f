package native

import (
	"context"
	"log/slog"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/memory"
	"kineshim/internal/walpace"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/lease"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/membership"
	"kineshim/kineshim/native/quota"
	"kineshim/kineshim/native/sequencer"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
)

const (
	// defaultMaxTxnOps is etcd's --max-txn-ops.
	defaultMaxTxnOps = 128
)

// Config configures an engine, independent of its session. The zero Config is a single member with
// etcd's limits.
type Config struct {
	// Cluster lists the members; nil is a single member that leads.
	Cluster membership.Cluster
	// CacheBytes limits the values kept in memory; 0 depends on the machine.
	CacheBytes int64
	// MaxRequestBytes limits a write request as etcd's --max-request-bytes does; 0 is 1.5 MiB.
	MaxRequestBytes int
	// MaxTxnOps limits the operations of a transaction as etcd's --max-txn-ops does; 0 is 128.
	MaxTxnOps int
	// DataDir is PostgreSQL's data directory. The NOSPACE alarm is raised before its file system is
	// full; "" disables that.
	DataDir string
	// Memory returns the memory that the keys must fit into, without blocking. Nil is this machine's.
	Memory func() quota.Memory
	// WatchProgressEvery is the interval of progress notifications on an idle watch that requested
	// them; 0 is the hub's default.
	WatchProgressEvery time.Duration
	// Retention is the minimum time for which old revisions are kept before the engine compacts by
	// itself. 0 leaves compaction to the clients, as etcd does by default and as Kubernetes
	// expects.
	Retention time.Duration
	// CompactionBatch is how many compactions may wait, for up to an hour, before their rows are
	// deleted together. 0 deletes them at once.
	CompactionBatch int
	// AskPrimary reads from the primary, on the node's own behalf, what the replica can't answer.
	// Nil disables that.
	AskPrimary func(context.Context, *etcdserverpb.RangeRequest) (*etcdserverpb.RangeResponse, error)
	// Suspect receives errors that may mean damage, and a damage.Finding if a second read has confirmed
	// it. It must not block. Nil ignores them.
	Suspect func(error)
	// Backlog paces vacuums, snapshots and restores. Nil means that there is no standby.
	Backlog walpace.Backlog
	// Measures receives durations and sizes, for metrics.
	Measures Measures

	// spaceOf replaces fsutil.SpaceOf in tests.
	spaceOf func(dir string) (fsutil.Usage, error)
	// bootTime replaces lease.BootTime in tests.
	bootTime func() time.Duration
}

// SetDefaults replaces zero values with the defaults.
func (c *Config) SetDefaults() {
	if c.CacheBytes == 0 {
		c.CacheBytes = memory.Here().Cache
	}
	if c.MaxRequestBytes == 0 {
		c.MaxRequestBytes = engine.DefaultMaxRequestBytes
	}
	if c.MaxTxnOps == 0 {
		c.MaxTxnOps = defaultMaxTxnOps
	}
	if c.Memory == nil {
		c.Memory = func() quota.Memory {
			return quota.Memory{Server: "this server", Bytes: memory.Here().Total, Compared: true}
		}
	}
	if c.Suspect == nil {
		c.Suspect = func(error) {}
	}
	if c.Backlog == nil {
		c.Backlog = walpace.None
	}
	if c.spaceOf == nil {
		c.spaceOf = fsutil.SpaceOf
	}
	if c.bootTime == nil {
		c.bootTime = lease.BootTime
	}
	if c.Cluster == nil {
		c.Cluster = membership.Single{}
	}
}

// NewKeyspace returns an empty keyspace for engines with this configuration.
func (c *Config) NewKeyspace(log *slog.Logger) *keyspace.Keyspace {
	return keyspace.New(keyspace.Config{
		CacheBytes: c.CacheBytes, MaxRequestBytes: c.MaxRequestBytes, AskPrimary: c.AskPrimary,
		WatchProgressEvery: c.WatchProgressEvery, WatchLag: c.Measures.WatchLag, Log: log,
	})
}

// Measures receives durations in seconds, and sizes. A nil field is skipped.
type Measures struct {
	// Queue receives each operation's wait for its turn. Batch receives the time from the first
	// change in a batch until it was sent to PostgreSQL. Commit receives the time from then until
	// it was durable, on the standby too if commits wait for it.
	Queue, Batch, Commit sequencer.Observer
	// BatchOperations receives the number of operations in each batch.
	BatchOperations sequencer.Observer
	// WatchLag receives, for each batch of events of a watch, the time from the publication of its
	// oldest event on this node until the batch was handed to the client's connection.
	WatchLag sequencer.Observer
}
