package postgres

import (
	"time"

	"kineshim/internal/record"
)

// Observation is the state of a running PostgreSQL at one moment.
type Observation struct {
	InRecovery bool
	// Timeline is the one being written on a primary; on a standby, the latest that was replayed or
	// received since the start.
	Timeline uint32
	// FlushLSN and InsertLSN are the ends of a primary's WAL, on disk and in memory; 0 on a
	// standby.
	FlushLSN, InsertLSN record.LSN
	// ReceiveLSN is the end of what walreceivers have flushed since the start; 0 if none has run.
	// It may be behind ReplayLSN, which is the end of what was replayed. Both are 0 on a primary.
	ReceiveLSN, ReplayLSN record.LSN
	// NewestCommit is the commit time of the newest transaction that a standby has replayed since
	// it started, by the clock of its primary; zero if there is none, and on a primary.
	NewestCommit time.Time
	// ReplayPaused: a standby has paused replay. Either an operator paused it, or its primary has a
	// larger setting, which SettingTooSmall names. In that case it can't be promoted until it
	// restarts.
	ReplayPaused    bool
	SettingTooSmall string
	WalReceiver     WalReceiver
	// PeerChanged: a standby doesn't stream, and the peer has a new address or accepts another password.
	// Follow applies both.
	PeerChanged bool
	// Standbys are the connected replication clients, including kineshim's own acknowledger and a
	// running clone.
	Standbys []Standby
	// SlotLost: the standby's slot on a primary has lost WAL that it should have kept, because of
	// Config.SlotKeep, and is inactive. Since PostgreSQL 18, it must be recreated before the
	// standby can use it. A missing slot is not a lost one.
	SlotLost bool
	// SyncNames and SynchronousCommit are the settings in effect in this session.
	SyncNames, SynchronousCommit string
}

// WalReceiver is a standby's connection to its primary. The zero value means that there is none.
type WalReceiver struct {
	PID int
	// Status is as in pg_stat_wal_receiver: "streaming" when WAL flows; "" while it connects.
	Status   string
	Timeline uint32
}

// Standby is one replication client of a primary, as in pg_stat_replication.
type Standby struct {
	PID int
	// AppName is StandbyName, SoloName, or another client's.
	AppName string
	// State is "streaming" once the client has caught up, "catchup" or "backup" before.
	State string
	// SyncState is "quorum" for a client whose acknowledgement counts, "async" for others.
	SyncState string
	// FlushLSN is what the client has reported to be on its disk.
	FlushLSN record.LSN
	// ReplyAge is how long ago, by this node's monotonic clock, an Observe first saw the client's
	// latest reply, so it is as precise as Observe is frequent. An idle client replies once a
	// second. The time in the reply itself comes from the client's clock.
	ReplyAge time.Duration
}

// Statistics are the numbers about a PostgreSQL, primary or standby, that operators monitor. The
// counters restart at 0 after a crash.
//
// To add one, add a field here and a column in pgmonitor's statisticsQuery, and see
// failover.Metrics for the rest.
type Statistics struct {
	// Sessions counts clients' sessions, including kineshim's own. MaxSessions is max_connections.
	Sessions, MaxSessions int64
	// DatabaseBytes is the size of all databases, WALBytes that of pg_wal.
	DatabaseBytes, WALBytes int64
	// XIDAge is the age, in transactions, of the oldest row that is not frozen. A few million below
	// 2^31, PostgreSQL refuses writes.
	XIDAge int64
	// OldestTransaction is how long a client's oldest transaction has been open, in seconds. Vacuum
	// can't remove rows that are newer.
	OldestTransaction float64
	// SlotWALBytes is how much WAL the standby's slot keeps; -1: there is no slot.
	SlotWALBytes int64
	// Commits, Rollbacks and Deadlocks count transactions. BlocksHit counts the blocks that were
	// found in PostgreSQL's buffers, and BlocksRead those that weren't. ChecksumFailures counts
	// reads of damaged pages.
	Commits, Rollbacks, Deadlocks, BlocksRead, BlocksHit, ChecksumFailures int64
}
