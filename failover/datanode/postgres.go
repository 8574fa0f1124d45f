package datanode

import (
	"context"
	"time"

	"kineshim/failover/gate"
	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgupgrade"
)

// Postgres is the local PostgreSQL. Package postgres documents the methods, and the simulation has a
// model of them.
type Postgres interface {
	Process
	DataDirectory
	Standby
	Primary
	Monitor
	Integrity
	ReplacedData
}

// Process starts and stops PostgreSQL.
type Process interface {
	Start(ctx context.Context, progress func(postgres.Progress)) error
	StartFollowing(ctx context.Context, progress func(postgres.Progress)) error
	FinishRecovery(ctx context.Context) error
	FinishRecoveryOnNewTimeline(ctx context.Context, epoch uint64) error
	AwaitReplay(ctx context.Context, progress func(postgres.Progress)) error
	StopFast(ctx context.Context) error
	StopImmediate(ctx context.Context) error
	Exited() <-chan struct{}
	MajorVersion(ctx context.Context) (int, error)
	Major() int
}

// DataDirectory creates, reads and replaces PostgreSQL's files.
type DataDirectory interface {
	Inspect(ctx context.Context) (postgres.DataState, error)
	InitDB(ctx context.Context) error
	Clone(ctx context.Context, keepAt string, progress func(postgres.Progress)) error
	CloneDamaged(ctx context.Context, keepAt string, progress func(postgres.Progress)) error
	CheckCloneSpace(setsAside bool) error
	Rewind(ctx context.Context, progress func(postgres.Progress)) error
	RewindIfSmaller(ctx context.Context, progress func(postgres.Progress)) error
	Adopt(ctx context.Context, dir string, systemID uint64) error
	RemoveReplaced(ctx context.Context) error
}

// Standby controls a PostgreSQL in recovery.
type Standby interface {
	Follow(ctx context.Context) error
	Freeze(ctx context.Context) (record.LSN, error)
	CheckWAL(ctx context.Context) error
	ResumeReplay(ctx context.Context) error
	CheckUpstream(ctx context.Context) error
	FindTail(ctx context.Context, search postgres.TailSearch) (postgres.Tail, error)
	ReadTailCommits(ctx context.Context, t postgres.Tail) (postgres.TailCommits, error)
	Prewarm()
	SkipTimelines(ctx context.Context, n uint32) error
	Promote(ctx context.Context, epoch uint64) (timeline uint32, switchLSN record.LSN, err error)
}

// Primary controls a read-write PostgreSQL.
type Primary interface {
	OpenSentinel(ctx context.Context) (Sentinel, error)
	CommitEpoch(ctx context.Context, epoch uint64, node string, timeline uint32) error
	EndSessions(ctx context.Context) error
	ConnectSolo(ctx context.Context) error
	DisconnectSolo(ctx context.Context) error
	SoloConnected() bool
	SoloLost() <-chan struct{}
	ProveSync(ctx context.Context) (record.LSN, error)
	AwaitStandby(ctx context.Context) (record.LSN, error)
	EnsureSlot(ctx context.Context) error
	DropStaleWalsenders(ctx context.Context, silentFor time.Duration) (int, error)
}

// Monitor queries a running PostgreSQL.
type Monitor interface {
	Observe(ctx context.Context) (postgres.Observation, error)
	Probe(ctx context.Context) error
	Statistics(ctx context.Context) (postgres.Statistics, error)
}

// Integrity looks for damage, and records what is known about it.
type Integrity interface {
	Symptoms(ctx context.Context) (int64, error)
	CheckEpochCommits(ctx context.Context) error
	Scrub(ctx context.Context, q damage.Request) damage.Report
	Reindex(ctx context.Context, places []damage.Place) error
	RepairCatalogs(ctx context.Context) error
	PromoteToRepair(ctx context.Context, epoch uint64) error
	MarkDamaged(damage.Verdict) error
	MarkVerified(postgres.Verified) error
	MarkRepaired(postgres.Repair) error
}

// ReplacedData manages the data directories that clones have replaced.
type ReplacedData interface {
	DiscardPrevious() error
	SetPreviousAside() error
	NextSetAside() string
	ListSetAside() ([]string, error)
}

// Sentinel is an idle session that is terminated with PostgreSQL's shared memory.
type Sentinel interface {
	gate.Sentinel
	Closed() <-chan struct{}
	Close()
}

// Server is a real PostgreSQL.
type Server struct{ *pgserver.Server }

// OpenSentinel implements Primary.
func (s Server) OpenSentinel(ctx context.Context) (Sentinel, error) {
	sentinel, err := s.Server.OpenSentinel(ctx)
	if err != nil {
		return nil, err
	}
	return sentinel, nil
}

// Copies manages copies of the databases under another major version of PostgreSQL.
type Copies interface {
	// Open returns the copy under a major version; 0 means the one that exists already.
	Open(major int) (Copy, error)
	// Exists reports whether there is a copy beside the data directory, complete or not.
	Exists() bool
	// CanRun returns an error if a major version isn't installed here.
	CanRun(ctx context.Context, major int) error
	// TerminateBlockers terminates, on a primary, the sessions of the standby's copy that block
	// clients. CleanSource terminates all of them, and removes what was created for the copy.
	TerminateBlockers(ctx context.Context) (sessions int, err error)
	CleanSource(ctx context.Context) (sessions int, err error)
}

// Copy is one such copy; see pgupgrade.Successor.
type Copy interface {
	AcceptBlockedUpdates()
	Check(ctx context.Context) (notes []string, err error)
	Fill(ctx context.Context, report func(postgres.Progress)) error
	Rehearse(ctx context.Context) error
	Compare(ctx context.Context) (pgupgrade.Compared, error)
	Finish(ctx context.Context) (pgupgrade.Result, error)
	SystemID(ctx context.Context) (uint64, error)
	Dir() string
	Forget() error
	Abandon(ctx context.Context) error
	Remove(ctx context.Context) error
}
