package datanode

import (
	"context"
	"log/slog"
	"time"

	"google.golang.org/grpc/connectivity"

	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/lostwrites"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	"kineshim/internal/disk"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	pb "kineshim/proto"
)

// Outcome is what became of a proposal.
type Outcome int

const (
	// NotDone: the proposal has not changed the record and never will.
	NotDone Outcome = iota
	// Done: the proposal is committed, and applied on this node.
	Done
	// Unknown: the proposal may have been committed, or may be later.
	Unknown
)

// Store is the cluster record and the voter that keeps it.
type Store interface {
	gate.Voter
	// Propose commits a command. The error explains NotDone and Unknown.
	Propose(context.Context, record.Command) (Outcome, error)
	// Settle returns once this leader knows the outcome of every earlier proposal.
	Settle(context.Context) error
	// HandOver gives up this leader's lease and offers the leadership to the named voter.
	HandOver(ctx context.Context, name string) error
	Status() state.RaftStatus
	// Certificates is the validity of the voters' certificates, by name, as far as known.
	Certificates() map[string]pki.Validity
	// Changes returns a channel that gets a value after each change of the record or the
	// leadership, until stop is called.
	Changes() (c <-chan struct{}, stop func())
}

// Session identifies one lifetime of PostgreSQL's shared memory in one epoch.
type Session struct {
	Epoch, Generation uint64
	// Forced: a promotion that may have lost writes began this epoch, or an earlier one that this
	// process's replica may predate. The replica may then hold rows that this node's history lacks.
	// See state.HistoryForked.
	Forced bool
}

// Engine answers the etcd API on the primary.
type Engine interface {
	// PrepareEngine keeps sessions open on a standby, so that StartEngine is faster after a
	// promotion. StartEngine works without it.
	PrepareEngine(ctx context.Context) error
	// AnnounceEngine signals that StartEngine will probably be called in a moment. It doesn't wait.
	AnnounceEngine()
	StartEngine(ctx context.Context, s Session) error
	// Drain returns when no request is in progress, or when ctx is done. The gate is closed then, so
	// no new request begins.
	Drain(ctx context.Context)
	// StopEngine returns when no request is in progress anymore.
	StopEngine()
	// UnknownOutcomes counts the client requests since this process's start whose outcome could not be
	// reported.
	UnknownOutcomes() uint64
	// EngineFailed is closed when the current engine breaks; nil without an engine.
	EngineFailed() <-chan struct{}
	// WritesStalledFor is how long clients' writes have been waiting without any progress.
	WritesStalledFor() time.Duration
	// CommittedRevision increases whenever a client's write commits. It doesn't wait for PostgreSQL.
	CommittedRevision() int64
	Table
	// ChangesOf calls each for the changes of keys that the given transactions made in the local
	// PostgreSQL. It needs no running engine.
	ChangesOf(ctx context.Context, xids []uint32, each func(*pb.LostChange) error) error
}

// Table verifies the engine's table in the local PostgreSQL; see package replica. With kine's engine,
// nothing is verifiable: the extent is unknown, and the checks pass.
type Table interface {
	// CheckTable compares the table with its digests, while PostgreSQL is in recovery. existed says that
	// a missing table is damage. The error is a damage.Finding, or leaves the question open.
	CheckTable(ctx context.Context, existed bool) error
	// RecheckTable repeats damage.TableLoad or damage.TableRows, and returns nil if it passes.
	RecheckTable(ctx context.Context, check damage.Check, hadDigests bool) error
	// ScrubTable compares it with the keys in memory, and reads all values. The error is as in
	// CheckTable. verifiable: the table has digests.
	ScrubTable(ctx context.Context, pace damage.Pace, progress damage.Progress) (verifiable bool, err error)
	TableExtent(ctx context.Context) (state.Extent, error)
	// SalvageTable discards what can't be read, on a primary without an engine.
	SalvageTable(ctx context.Context) error
	// ReindexTable rebuilds the table's indexes, on a primary. Requests wait for it.
	ReindexTable(ctx context.Context) error
	// ReplicaLoaded reports whether the keys are in memory, and DropReplica discards them.
	ReplicaLoaded() bool
	DropReplica()
}

// Link is the connection to the other data node: the part of *grpc.ClientConn that package peer
// needs.
type Link interface {
	GetState() connectivity.State
	// WaitForStateChange returns true when the state differs from the given one, and false when ctx is
	// done.
	WaitForStateChange(ctx context.Context, state connectivity.State) bool
}

// Disk monitors the file system of the data directory. *disk.Watch implements it.
type Disk interface {
	// Run calls changed whenever the disk's problem changes, until ctx is done.
	Run(ctx context.Context, changed func(disk.State))
	State() disk.State
}

// Config connects a data node to everything outside it. Fields are required unless their comment
// says what nil means.
type Config struct {
	state.Setup
	ServerID   string
	ClusterID  string
	Members    []record.Member
	Version    string
	Store      Store
	Postgres   Postgres
	Engine     Engine
	LostWrites *lostwrites.Archive
	// Copies creates copies of the databases for upgrades of PostgreSQL. Nil: this node can't.
	Copies Copies
	// Disk watches DataDir. Nil: the disk counts as healthy.
	Disk    Disk
	DataDir string
	// DiskName is how operators find that disk.
	DiskName string
	// MemoryBytes is how much memory this node may use. It is only reported.
	MemoryBytes int64
	// Now is the clock. Nil: time.Now.
	Now func() time.Time
	// Peer calls the other data node.
	Peer pb.PeerClient
	// PeerLink is the connection that Peer uses: when it breaks, the agent asks the other node
	// immediately. Nil: it waits for the next exchange.
	PeerLink Link
	// PeerAddress is the other data node's peer address, to which requests are forwarded.
	PeerAddress string
	// ClientURLs are the URLs of this node's etcd API.
	ClientURLs []string
	// ClientAdvice is what the operator should change about client access to that API; "" if
	// nothing. Nil: there is never any advice.
	ClientAdvice func() string
	// Addresses returns this machine's IP addresses, which are only reported. Nil: none are.
	Addresses func() []string
	// CollationChanged reports whether applications' indexes don't match this machine's sort order. It is
	// only reported. Nil: they do.
	CollationChanged func() bool
	// VIPs returns this node's virtual addresses for the status. Nil: there are none.
	VIPs func() []*pb.VipState
	// Ports returns why this node can't listen on ports that clients expect at those addresses. Nil: it can.
	Ports func() []string
	// VIPConnections returns the client connections to them, which are reported to the other data
	// node. Nil: none are known.
	VIPConnections func() []*pb.VipConnection
	// Heartbeat is called after each decision, several times a second, and feeds the systemd
	// watchdog: if the calls stop, the agent hangs. It must not block. Nil: there is no watchdog.
	Heartbeat func()
	// Decided is called with each decision before it takes effect. Nil: they aren't traced.
	Decided func(*decide.Input, decide.Plan)
	Log     *slog.Logger
}
