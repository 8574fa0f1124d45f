package nodemetrics

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/status/monitor"
)

// Sample is the state of a data node from which its metrics are read. Nil parts aren't known.
type Sample struct {
	Node, Version string
	Report        health.Report
	// Role is PostgreSQL's: one of Roles, or another state.
	Role string
	// GateOpen means that the node serves as the primary. EndpointReady means that its etcd
	// endpoint can answer, by itself or through the primary.
	GateOpen, EndpointReady bool
	// Decided is the time since the agent's last decision.
	Decided time.Duration

	// From the cluster record.
	Epoch          uint64
	Primary        string
	Paired, Paused bool
	// Armed means that an automatic failover would succeed. Synchronous means that every commit
	// waits for the standby.
	Armed, Synchronous bool
	// TakeoverBlocked has, by precondition of a takeover, whether the standby has found it to fail.
	TakeoverBlocked map[string]bool
	// WritesStalled means that the primary's writes don't complete. LostWrites means that this node
	// has saved writes that the cluster lacks.
	WritesStalled, LostWrites bool

	// From Raft.
	RaftLeader, RaftVoid                   bool
	RaftHasLeader                          bool
	RaftTerm, RaftCommitIndex, RaftApplied uint64
	Lease                                  time.Duration
	// PeerHeard and WitnessHeard are the times since the last message; negative: not known.
	PeerHeard, WitnessHeard time.Duration

	Replication *Replication
	Failovers   map[string]uint64
	Requests    Requests
	// Connections are those of clients and other members, by listener, such as client, peer and
	// raft.
	Connections map[string]Connections
	Store       *Store
	VIPs        []VIP
	// Certificates are those in use, by name.
	Certificates  map[string]monitor.Certificate
	Postgres      Postgres
	Data          Data
	Disk          *Disk
	AlarmChannels []monitor.AlarmChannel
	// Backup is nil if none is configured.
	Backup *Backup

	Applications []appstatus.Application
	// ClaimBackups and DatabaseBackups have the known times of the last backups, by name. A zero time means never.
	ClaimBackups, DatabaseBackups map[string]time.Time
}

// Backup is the state of the cluster's backup. A zero time means never.
type Backup struct {
	// Unstored is the age of the oldest change that isn't stored; 0: there is none.
	Unstored                      time.Duration
	StoredRevision                int64
	Verified, Snapshot, Databases time.Time
	Problems                      int
}

// Replication describes the standby's lag. Both nodes can know it.
type Replication struct {
	// A negative lag isn't known.
	LagBytes, LagSeconds float64
	// Streaming means that the standby receives WAL.
	Streaming bool
}

// Connections counts open connections, and those that were refused because of a limit.
type Connections struct {
	Open    int
	Refused uint64
}

// Requests counts requests of this node's clients.
type Requests struct {
	Waiting         int
	UnknownOutcomes uint64
	// BytesReceived and BytesSent are those of gRPC messages.
	BytesReceived, BytesSent uint64
}

// Store describes the native engine's replica.
type Store struct {
	Revision, Compacted int64
	Keys, Revisions     int
	CacheBytes          int64
	CacheHits           int64
	CacheMisses         int64
	// These are negative unless the engine serves on this node.
	Queued, InFlight, Leases           int
	Streams, Watchers, LaggingWatchers int
}

// VIP is the state of one virtual address.
type VIP struct {
	Address                            string
	Held, Trouble                      bool
	Conflicts, Takeovers, HookFailures uint64
}

// Data is what is known about the node's copy of the data. A time of 0 means never.
type Data struct {
	VerifiedUnix, RepairedUnix int64
	KeysVerified, Scrubbing    bool
}

// Postgres is the state of the node's PostgreSQL.
type Postgres struct {
	Up            bool
	StartFailures int
	DamageFound   uint64
	Timeline      uint32
	// WALFlushed and WALReplayed are WAL positions in bytes; 0: not known.
	WALFlushed, WALReplayed uint64
	Damaged                 bool
	// Essentials are PostgreSQL's own statistics; nil: not known.
	Essentials *Essentials
}

// Essentials are the last statistics from PostgreSQL. SlotWALBytes is negative if there is no
// replication slot.
type Essentials struct {
	Sessions, MaxSessions, DatabaseBytes, WALBytes, XIDAge, SlotWALBytes   int64
	OldestTransactionSeconds                                               float64
	Commits, Rollbacks, Deadlocks, BlocksRead, BlocksHit, ChecksumFailures int64
}

// Disk is the file system of the data directory.
type Disk struct {
	FreeBytes, TotalBytes int64
	// Inodes is 0 if they aren't counted.
	FreeInodes, Inodes int64
	Low, Failing       bool
}
