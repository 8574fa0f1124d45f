// Package raftwitness is a voter of a cluster: it replicates the cluster record with Raft, and
// tells a data node whether it may serve. Its subpackages are member (identities), transport (the
// port and the messages between voters), incarnation (voters that have lost their state), election
// (votes and leases) and storage (the Raft log).
package raftwitness

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/pki"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/internal/version"
	"kineshim/raftwitness/election"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/incarnation/registry"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/storage"
	"kineshim/raftwitness/transport"

	"github.com/hashicorp/go-hclog"
	"github.com/hashicorp/raft"
)

// Config configures a Node.
type Config struct {
	// Dir holds the Raft log and the snapshots. Its parent is the member's data directory.
	Dir      string
	Identity member.Identity
	// Listener is the port, which voters of other clusters may share.
	Listener *transport.Listener
	// Credentials are this voter's, for mutual TLS with the others. Only tests omit them.
	Credentials *pki.Credentials
	// Certify issues a certificate (DER) to a voter that requests one. It is nil on a witness.
	Certify func(id pki.ID, request []byte) ([]byte, error)
	// Dial connects to another voter, below TLS; nil is plain TCP.
	Dial func(address string, timeout time.Duration) (net.Conn, error)
	// Hosts is the cache that Dial uses, if any. It learns at which address a member authenticates.
	Hosts *hostcache.Cache
	// Address returns a voter's current host:port by name. If it is nil or returns "", the identity's
	// is used.
	Address func(name string) string
	// OnLead, if not nil, gets the term of each leadership of this voter, at least once, before the
	// voter can have a lease in it. The deathwatch that announces this process's exit (see
	// transport.Depart) must know the last term. OnLead must not block.
	OnLead func(term uint64)
	// Clock measures leases and promises. It must keep running while the machine is suspended; nil is
	// CLOCK_BOOTTIME.
	Clock func() time.Duration
	// Alarms returns the JSON response to another member's query about alarms. It may be nil.
	Alarms func() []byte
	// Report returns this member's encoded health report, for the other voters. It may be nil. known
	// is that of transport.AskAlarms.
	Report func(known string) []byte
	// Journal returns its encoded incidents, likewise.
	Journal func() []byte
	// Settings answers a data node's request about the cluster settings. It may be nil.
	Settings func(caller string, request []byte) []byte
	Log      *slog.Logger

	// disk and logs, if not nil, wrap the voter's stores in tests.
	disk func(raft.StableStore) raft.StableStore
	logs func(raft.LogStore) raft.LogStore
	// BeforeWrite, if not nil, delays or fails each transaction on the disk, in tests.
	BeforeWrite func() error
	// DiskFault, if not nil, returns a fault that shows without a write, in tests.
	DiskFault func() error
	// TuneRaft, if not nil, changes Raft's configuration, in tests.
	TuneRaft func(*raft.Config)
	// Older, if not nil, makes this a voter of an older version, in tests.
	Older *OlderVersion
}

// OlderVersion is what a voter of an older version does differently.
type OlderVersion struct {
	// Claims removes from a claim what the version doesn't claim.
	Claims func(*incarnation.Claim)
	// Decode reads a command in the log.
	Decode func([]byte) (record.Command, error)
}

// Node is one voter of one cluster.
type Node struct {
	cfg       Config
	raft      *raft.Raft
	store     *storage.Store
	snapshots *storage.Snapshots
	stable    *storage.RetryingStore
	log       *storage.Log
	voter     *election.Voter
	lease     *election.Lease
	fsm       *fsm
	group     *transport.Group
	registry  *registry.Registry
	// barrierTerm is the term in which this server, as the leader, has applied everything from
	// before it.
	barrierTerm atomic.Uint64
	leaderCh    chan bool
	// stopped is closed when Raft has shut down.
	stopped chan struct{}
	// leadershipLines limits the log lines about this voter's leadership.
	leadershipLines *loglimit.Limiter
	// pendingEntries is a semaphore with one slot per entry that is pending in Raft.
	pendingEntries chan struct{}
	// voided: this voter is void.
	voided atomic.Bool
	// ready: Raft runs, and what is known to be committed is applied. Before that, no messages are
	// exchanged.
	ready atomic.Bool
	// statementKey seals what a data node states about its log; nil on a witness.
	statementKey []byte
	// newest is the newest record that the log had when Raft started, committed or not; nil before.
	newest  atomic.Pointer[record.Record]
	callers callers

	// The defenses against copied voters, beside the registry.
	witnessRuns *witnessRuns
	histories   *histories

	// The parts that have no say in votes or leases.
	prober      *prober
	renewer     *CertificateRenewer
	sideChannel *SideChannel

	mu         sync.Mutex // guards the fields below
	waiters    map[chan struct{}]struct{}
	complained map[string]time.Time      // when a refusal was last logged as an error, by server and breach
	refusals   map[string]refused        // by server
	called     map[string]time.Time      // when a server was last admitted
	route      map[string]int            // which of a member's addresses to dial next, by name
	programs   map[string]record.Program // what each server runs, by its last hello
}

const (
	// witnessTimeoutFactor multiplies the witness's election timeout, so that a data node leads if it can.
	witnessTimeoutFactor = 3
	// snapshotThreshold and trailingLogs keep the log to a few hundred small entries.
	snapshotThreshold = 256
	trailingLogs      = 128
	snapshotsKept     = 2
	// snapshotCheckEvery is how often the newest snapshot, of 100 KB at most, is read.
	snapshotCheckEvery = 10 * time.Second
	// witnessLogs is how many old entries a witness keeps, since data nodes may refuse its
	// snapshots; see signatures. They take a few megabytes.
	witnessLogs = 8192
	// repeatEvery is how soon a leader repeats its last entry to a follower, which learns from that
	// what is committed. Raft waits for up to twice as long. A follower that has just confirmed the
	// same is asked again within half a second; see election/idle_traffic.go. All that is below the second
	// after which the agents stop relying on a voter that confirms nothing.
	repeatEvery = 100 * time.Millisecond
	// logsInMemory is how many of the newest entries need not be read from disk: a leader looks at
	// the last one all the time.
	logsInMemory = 16
	// minRPCTimeout is the minimum timeout of a request to a voter: two writes at 500 ms per fsync,
	// or two lost packets on a slow link. A request that times out is repeated.
	minRPCTimeout = 3 * time.Second
)

// Open starts the voter. If Dir has never had a Raft log, Open creates one with the three voters of
// the identity.
func Open(cfg Config) (_ *Node, err error) {
	if err := cfg.Identity.Validate(); err != nil {
		return nil, err
	}
	if cfg.Dial == nil {
		cfg.Dial = transport.DialTCP
	}
	dialTCP := cfg.Dial
	cfg.Dial = marksUnanswered(cfg.Dial)
	if cfg.Credentials != nil {
		cfg.Dial = cfg.Credentials.DialTLS(cfg.Dial, transport.AnyMember, transport.Protocol)
	}
	if cfg.Clock == nil {
		cfg.Clock = election.BootTime
	}
	if err := fsutil.MkdirAll(cfg.Dir, 0o700); err != nil {
		return nil, fmt.Errorf("open the directory of the Raft log: %w", err)
	}
	n := &Node{
		cfg: cfg, leaderCh: make(chan bool, 8), leadershipLines: loglimit.New(loglimit.EveryMinute),
		stopped:        make(chan struct{}),
		pendingEntries: make(chan struct{}, maxPendingEntries),
		waiters:        map[chan struct{}]struct{}{},
		complained:     map[string]time.Time{}, refusals: map[string]refused{}, called: map[string]time.Time{},
		route:    map[string]int{},
		programs: map[string]record.Program{},
	}
	n.cfg.Dial = n.notesOutcome(cfg.Dial)
	n.fsm = newFSM(cfg.Log, n.recordChanged)
	if cfg.Older != nil {
		n.fsm.decode = cfg.Older.Decode
	}
	defer func() {
		if err != nil {
			n.closeFiles()
		}
	}()
	if err := n.openStore(); err != nil {
		return nil, err
	}
	return n, n.start(dialTCP)
}

func (n *Node) openStore() (err error) {
	n.store, err = storage.Open(filepath.Join(n.cfg.Dir, "raft.db"))
	switch {
	case errors.Is(err, storage.ErrLocked):
		return fmt.Errorf("open %s: another process holds it: "+
			"is a kineshim or raftwitness with this data directory running?", n.cfg.Dir)
	case err != nil:
		return n.damaged(fmt.Errorf("open the Raft log in %s: %w", n.cfg.Dir, err))
	}
	n.store.BeforeWrite = n.cfg.BeforeWrite
	n.store.DiskFault = n.cfg.DiskFault
	return nil
}

// damaged adds the remedy to an error about one of this voter's files.
func (n *Node) damaged(err error) error {
	return incarnation.Damaged(err, n.cfg.Identity.Self().Member)
}

// start opens this voter's connections, its registry and its stores, and then starts Raft.
// dialTCP is Config.Dial without TLS.
func (n *Node) start(dialTCP dialFunc) error {
	id, logger := n.cfg.Identity, newLogger(n.cfg.Log)
	n.group = n.newGroup()
	n.histories = openHistories(n, filepath.Dir(n.cfg.Dir))
	n.voter = n.newVoter(logger)
	n.lease = n.voter.Lease()
	n.store.VoteIn, n.store.AfterWrite = n.voter.VoteIn, n.voter.AdaptTimeout
	c := n.raftConfig(logger)
	snaps, err := storage.OpenSnapshots(n.cfg.Dir, snapshotsKept, logger)
	if err != nil {
		return n.damaged(fmt.Errorf("open the snapshots: %w", err))
	}
	n.snapshots = snaps
	n.registry, err = registry.Open(registry.Files{
		Dir: n.cfg.Dir, Identity: id, Log: n.store, Snapshots: snaps, Logger: n.cfg.Log,
		Create: func() error { return raft.BootstrapCluster(c, n.store, n.store, snaps, n.voter, servers(id.Peers)) },
	})
	if err != nil {
		return err
	}
	if err := n.store.CheckComplete(snaps.Initial, n.registry.Applied()); err != nil {
		return n.damaged(fmt.Errorf("%w, and no intact snapshot in %s has it", err, snaps.Dir))
	}
	if id.Role == record.Data {
		if n.statementKey, err = registry.StatementKey(filepath.Dir(n.cfg.Dir)); err != nil {
			n.cfg.Log.Warn("can't store the key that seals this node's statements: "+
				"if the Raft log is lost, the witness can't prove it. Free some disk space, then restart", "error", err)
		}
	}
	n.registry.OnOutdated, n.fsm.before = n.dropRun, n.beforeApply
	if n.registry.Void() != nil {
		n.voided.Store(true)
		n.group.Isolate()
	}
	if n.fsm.replayTo, err = n.store.LastIndex(); err != nil {
		return fmt.Errorf("read the Raft log: %w", err)
	}
	if n.raft, err = raft.NewRaft(c, n.fsm, n.log, n.stable, snaps, n.voter); err != nil {
		return fmt.Errorf("start Raft: %w", err)
	}
	n.voter.Start(n.raft, n.store)
	n.witnessRuns = newWitnessRuns(n)
	n.prober = newProber(n)
	n.renewer = newCertificateRenewer(n)
	n.sideChannel = newSideChannel(n, dialTCP)
	if err := n.loadState(); err != nil {
		return errors.Join(err, n.raft.Shutdown().Error())
	}
	return nil
}

func (n *Node) newGroup() *transport.Group {
	cfg := transport.Config{
		Identity: n.cfg.Identity, Listener: n.cfg.Listener, Dial: n.dial, Address: n.address, Astray: n.astray,
		Verifier: verifier{n}, Excluded: n.excluded, AnswersVoid: n.cfg.Hosts.Reject,
		Certify: n.cfg.Certify, Alarms: n.cfg.Alarms, Settings: n.cfg.Settings,
		// These parts are created later, but before the group receives its first call.
		Health:   func(caller string) transport.Health { return n.prober.health(caller) },
		PingPeer: func(caller string) transport.Sighting { return n.sideChannel.pingPeerOf(caller) },
		Report:   func(caller string, q transport.AskAlarms) []byte { return n.sideChannel.reportFor(caller, q) },
	}
	if n.cfg.Credentials != nil {
		cfg.TLS = n.cfg.Credentials.Server(transport.AnyMember, transport.Protocol)
		cfg.Trust = func(authority []byte) error {
			defer n.renewer.CheckCertificates()
			return n.cfg.Credentials.Trust(authority)
		}
	}
	return transport.NewGroup(cfg)
}

// newVoter also creates the stores that Raft writes to, since the voter must know when writes to
// the log are blocked.
func (n *Node) newVoter(logger hclog.Logger) *election.Voter {
	id := n.cfg.Identity
	n.stable = &storage.RetryingStore{StableStore: n.store, Log: n.cfg.Log}
	if n.cfg.disk != nil {
		n.stable.StableStore = n.cfg.disk(n.store)
	}
	var signed election.Signatures
	if id.Role == record.Data && n.cfg.Credentials != nil {
		signed = signatures{n}
	}
	var log raft.LogStore = n.store
	if n.cfg.logs != nil {
		log = n.cfg.logs(n.store)
	}
	cache, _ := raft.NewLogCache(logsInMemory, log) // fails only without a capacity
	n.log = storage.NewLog(cache, n.stable, n.cfg.Clock, n.store.WriteTime, n.requireLevel)
	return election.New(election.Config{
		Transport: raft.NewNetworkTransportWithConfig(&raft.NetworkTransportConfig{
			Stream: n.group, MaxPool: election.ConnectionPool, MaxRPCsInFlight: 1,
			Timeout: max(minRPCTimeout, 2*id.Promise), Logger: logger,
		}),
		Promise: id.Promise, Clock: n.cfg.Clock, Campaigns: id.Role == record.Data, Others: n.others, IsVoid: n.replaced,
		Stored:  func(server string, term, held, commit uint64) { n.registry.Stored(server, term, held, commit) },
		Applied: func() uint64 { return n.registry.Applied() }, OnConflict: n.histories.noteConflict,
		Stalled: n.log.Stalled, WriteTime: n.store.WriteTime, OtherVoter: n.otherVoter,
		Signatures: signed, Departures: n.group.Departures(), Log: n.cfg.Log,
	})
}

func (n *Node) raftConfig(logger hclog.Logger) *raft.Config {
	id, c := n.cfg.Identity, raft.DefaultConfig()
	c.LocalID = raft.ServerID(id.ServerID)
	c.HeartbeatTimeout, c.ElectionTimeout, c.LeaderLeaseTimeout = id.Promise, id.Promise, id.Promise
	if id.Role == record.Witness {
		c.HeartbeatTimeout *= witnessTimeoutFactor
		c.ElectionTimeout *= witnessTimeoutFactor
	}
	c.SnapshotThreshold, c.TrailingLogs = snapshotThreshold, trailingLogs
	if id.Role == record.Witness {
		c.TrailingLogs = witnessLogs
	}
	c.Logger = logger
	c.NotifyCh = n.leaderCh
	c.NoLegacyTelemetry = true
	c.CommitTimeout = repeatEvery
	if n.cfg.TuneRaft != nil {
		n.cfg.TuneRaft(c)
	}
	return c
}

func servers(peers []member.Peer) raft.Configuration {
	var c raft.Configuration
	for _, p := range peers {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(p.ServerID), Address: raft.ServerAddress(p.ServerID)})
	}
	return c
}

// loadState loads the cluster state from the log. After that, this voter may exchange messages.
func (n *Node) loadState() error {
	newest, err := n.LastRecord()
	if err != nil {
		return err
	}
	if newest.Level() > record.NewestLevel {
		return fmt.Errorf("the cluster record in %s is at level %d, but this version, %s, understands level %d: "+
			"install the version that the other members run",
			n.cfg.Dir, newest.Level(), version.Version, record.NewestLevel)
	}
	n.group.RequireLevel(newest.Level())
	n.newest.Store(&newest)
	n.replay()
	n.ready.Store(true)
	n.recordChanged()
	return n.group.Register()
}

// replay applies the commands that earlier runs have applied. Raft itself applies nothing after its
// snapshot before there is a leader, and until then a replaced voter would still count. Later
// entries in the log may never have been committed.
func (n *Node) replay() {
	for i := n.voter.LastSnapshot() + 1; i <= n.registry.Applied(); i++ {
		var l raft.Log
		if err := n.store.GetLog(i, &l); err != nil {
			return // the log is damaged, which Run reports
		}
		if l.Type == raft.LogCommand {
			n.fsm.Apply(&l)
		}
	}
}

// ErrDisk: the voter's disk is not writable, so it could not be stopped cleanly.
var ErrDisk = errors.New("the disk of the Raft log is not writable")

// Run serves until ctx is done, then shuts Raft down and closes the log. If Raft is blocked on an
// unwritable disk, Run returns ErrDisk and leaves Raft and its log as they are. The voter is then
// disconnected, and only another process can open that log. Run also returns, with an error, if the
// log is damaged.
func (n *Node) Run(ctx context.Context) error {
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	var wg sync.WaitGroup
	wg.Go(func() { n.voter.Run(inner, n.stopped) })
	for _, run := range []func(context.Context){
		n.lead, n.announceTo(record.Data), n.announceTo(record.Witness),
		n.align, n.registry.Run, n.repairSnapshot, n.keepLink, n.voter.RunConfirmations,
		n.prober.probeOthers, n.prober.checkDisk, n.renewer.renewCertificates,
	} {
		wg.Go(func() { run(inner) })
	}
	select {
	case <-ctx.Done():
	case <-n.store.Damaged():
		cancel()
	}
	err := n.shutdown() // Raft first: it may wait for an answer that the voter forwards
	close(n.stopped)
	cancel()
	wg.Wait()
	err = errors.Join(n.damaged(n.store.Damage()), err)
	if errors.Is(err, ErrDisk) {
		return errors.Join(err, n.group.Close())
	}
	return errors.Join(err, n.closeFiles())
}

// repairSnapshot replaces a damaged snapshot from memory, before a restart or a new member needs it.
func (n *Node) repairSnapshot(ctx context.Context) {
	for timers.Sleep(ctx, timers.Align(snapshotCheckEvery)) {
		if damage := n.snapshots.Check(); damage != nil {
			n.cfg.Log.Warn("a Raft snapshot is damaged; taking a new one. Check this disk", "error", damage)
			done := make(chan struct{})
			go func() { // exits with Raft, or with the process
				defer close(done)
				_ = n.raft.Snapshot().Error() // Raft logs it, and the next check retries
			}()
			select {
			case <-done:
			case <-ctx.Done():
			}
		}
	}
}

// shutdown stops Raft, unless it is blocked on its disk.
func (n *Node) shutdown() error {
	ended := make(chan error, 1)
	go func() { ended <- n.raft.Shutdown().Error() }() // exits with Raft, or with the process
	t := time.NewTicker(storage.RetryEvery)
	defer t.Stop()
	for {
		select {
		case err := <-ended:
			return err
		case <-t.C:
			if n.stable.Stuck() {
				return ErrDisk
			}
		}
	}
}

func (n *Node) closeFiles() error {
	var errs []error
	if n.voter != nil {
		errs = append(errs, n.voter.Close())
	}
	if n.group != nil {
		errs = append(errs, n.group.Close())
	}
	if n.store != nil {
		errs = append(errs, n.store.Close())
	}
	return errors.Join(errs...)
}
