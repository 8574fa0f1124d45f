// Package failover runs a data node. It observes the local PostgreSQL, the other data node and
// Raft, asks package decide what to do next, and does it.
//
// Agent.step is the heart: input.go collects what is known, decide.Decide returns a plan, and an
// actionRunner carries out each step of it (actions.go). Where to look:
//
//   - takeover.go: the standby becomes the primary, from the decision to the open gate
//   - switchover.go: the primary hands its role over: shimctl promote, a clean stop, a full disk
//   - forced_promotion.go, serve_alone.go: an operator accepts that writes may be lost
//   - solo.go: commits wait for the standby, or kineshim acknowledges them itself
//   - rebuild.go: a former primary rejoins by pg_rewind or pg_basebackup
//   - lost_writes.go: before that, it saves committed writes that the primary lacks
//   - rehearsal.go: the standby tests what a takeover needs
//   - gate.go: whether this node may answer clients at this moment
//   - metrics.go: what monitoring gets; its comment lists what else a new metric needs
package failover

import (
	"context"
	"crypto/rand"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/disk"
	"kineshim/failover/postgres"
	"kineshim/internal/beat"
	"kineshim/internal/loglimit"
)

// Agent runs one data node. Make it with New, then call Run once.
type Agent struct {
	cfg         Config
	log         *slog.Logger
	pg          *postgres.Server
	store       Store
	gate        *Gate
	routes      *routes
	wakeCh      chan struct{}
	pushStateCh chan struct{}
	// observeCh has PostgreSQL observed at once. calm: that isn't urgent; see observeCalm.
	observeCh chan struct{}
	calm      atomic.Bool
	// over is closed when Run ends, which stops the goroutines started by onClosed.
	over     chan struct{}
	instance string
	started  time.Time
	disk     *disk.Watch // nil: the disk is not watched
	// confirmed and pairing are read by the gate on every request; see decide.Input.
	confirmed, pairing atomic.Bool
	// connectionsSentAt is when the other node was last told about a new client connection, as time
	// since started. connectionsSendPending: a timer is about to tell it again.
	connectionsSentAt      atomic.Int64
	connectionsSendPending atomic.Bool
	virtualAddresses       virtualAddresses
	// noLease: it has been logged that an expired lease is all that keeps the gate shut. Only step
	// uses it.
	noLease bool
	// failedTries limits what tried logs.
	failedTries *loglimit.Limiter
	// metrics are the latest numbers for monitoring.
	metrics atomic.Pointer[Metrics]

	mu sync.Mutex // guards the fields below
	local
	peer    peer
	request operatorRequest
	// upgrade is the major upgrade of PostgreSQL that runs on this standby.
	upgrade        upgrade
	raft           raftMemory
	failoverCounts failoverCounts
	// noSwitchoverUntil delays the next switchover that the agent begins without an operator.
	noSwitchoverUntil time.Time

	// Each runner carries out one action at a time: on PostgreSQL, on who acknowledges commits, and
	// on Raft.
	postgresRunner, syncRunner, raftRunner *actionRunner
	wg                                     sync.WaitGroup
}

// raftMemory is what the agent remembers from one look at Raft to the next.
type raftMemory struct {
	leaderSince time.Time // zero: not leader
	leaderTerm  uint64
	// leaderSeenAt is when there was last a known leader; at first, when this process started.
	leaderSeenAt time.Time
	// leaderBackAt is when a leader was known again after more time without one than an election
	// takes.
	leaderBackAt time.Time
	plan         decide.Plan
	notArmed     []string
}

const (
	// tick is how often the agent decides when nothing wakes it, and so the resolution of all
	// timeouts except the peer's silence; see nextLook.
	tick = 50 * time.Millisecond
	// tickCalm is the longest pause while the cluster is armed and there is nothing to do.
	tickCalm = 100 * time.Millisecond
)

// New makes an agent and starts nothing.
func New(cfg Config) *Agent {
	a := &Agent{
		cfg: cfg, log: cfg.Log, pg: cfg.Postgres, store: cfg.Store, instance: rand.Text(), started: time.Now(),
		wakeCh: make(chan struct{}, 1), pushStateCh: make(chan struct{}, 1), observeCh: make(chan struct{}, 1), over: make(chan struct{}), virtualAddresses: virtualAddresses{changed: make(chan struct{}, 1)},
		failoverCounts: newFailoverCounts(), failedTries: loglimit.New(time.Hour),
	}
	a.gate = NewGate(cfg.Store, &a.confirmed, &a.pairing)
	a.routes = newRoutes()
	a.postgresRunner, a.syncRunner, a.raftRunner = &actionRunner{agent: a}, &actionRunner{agent: a}, &actionRunner{agent: a}
	a.local.unstreamedSince, a.local.downSince, a.raft.leaderSeenAt = a.started, a.started, a.started
	a.disk = a.newDisk()
	return a
}

// SetEngine sets the engine, which may itself need the agent's gate and routes. Call it before Run.
func (a *Agent) SetEngine(e Engine) { a.cfg.Engine = e }

// Gate decides whether this node may answer clients.
func (a *Agent) Gate() *Gate { return a.gate }

// wake makes the agent decide again at once.
func (a *Agent) wake() { poke(a.wakeCh) }

// pushState sends this node's state to the other data node at once.
func (a *Agent) pushState() { poke(a.pushStateCh) }

func poke(c chan struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Run runs the node until ctx ends. Then it closes the gate, cancels running actions and stops
// PostgreSQL. Call Leave first for a clean switchover.
func (a *Agent) Run(ctx context.Context) error {
	inner, cancel := context.WithCancel(ctx)
	defer cancel()
	if err := a.inspect(inner); err != nil { // watchBroken tries again
		a.log.Warn("inspect the data directory", "error", err)
	}
	if _, err := a.pg.MajorVersion(inner); err != nil {
		// The next start or clone asks again.
		a.log.Warn("can't tell which PostgreSQL is installed", "error", err)
	}
	changes, stop := a.store.Changes()
	defer stop()
	a.background(func() { a.watchPostgres(inner) })
	a.background(func() { a.watchBroken(inner) })
	a.background(func() { a.probe(inner) })
	a.background(func() { a.watchDamage(inner) })
	a.background(func() { a.watchStatistics(inner) })
	a.background(func() { a.watchCollations(inner) })
	a.background(func() { a.watchUpstream(inner) })
	a.background(func() { a.prepareTakeover(inner) })
	a.background(func() { a.watchCopied(inner) })
	a.background(func() { a.watchLeftovers(inner) })
	if a.disk != nil {
		a.background(func() { a.disk.Run(inner) })
	}
	a.background(func() { a.exchange(inner) })
	if a.cfg.PeerLink != nil {
		a.background(func() { a.watchLink(inner) })
	}
	t := time.NewTimer(tick)
	defer t.Stop()
	for ctx.Err() == nil {
		t.Reset(a.step(inner))
		if a.cfg.Heartbeat != nil {
			a.cfg.Heartbeat()
		}
		select {
		case <-ctx.Done():
		case <-a.wakeCh:
		case <-changes:
		case <-t.C:
		}
	}
	a.gate.End("stopping")
	a.virtualAddresses.allow(false)
	a.routes.set(Route{Why: "kineshim is stopping"})
	cancel()
	for _, l := range []*actionRunner{a.postgresRunner, a.syncRunner, a.raftRunner} {
		l.stop()
	}
	close(a.over)
	a.wg.Wait()
	a.cfg.Engine.StopEngine()
	stopCtx, done := context.WithTimeout(context.WithoutCancel(ctx), stopTimeout)
	defer done()
	if err := a.stopPostgres(stopCtx); err != nil && !errors.Is(err, postgres.ErrNotRunning) {
		return err
	}
	return nil
}

// background runs f in a goroutine that Run waits for.
func (a *Agent) background(f func()) {
	a.wg.Add(1)
	go func() {
		defer a.wg.Done()
		f()
	}()
}

// onClosed runs f once c is closed, unless Run ends first. A nil c is never closed.
func (a *Agent) onClosed(c <-chan struct{}, f func()) {
	a.background(func() {
		select {
		case <-c:
			f()
		case <-a.over:
		}
	})
}

// step decides once and starts what was decided. It returns how long to wait before the next
// decision if nothing happens earlier.
func (a *Agent) step(ctx context.Context) time.Duration {
	a.mu.Lock()
	a.noteVIPs(time.Now())
	in := a.input()
	a.local.watermark.Note(&in)
	plan := decide.Decide(&in)
	old := a.raft.plan
	a.raft.plan = plan
	a.raft.notArmed = decide.NotArmed(&in)
	a.failoverCounts.countRecorded(in.Record, a.cfg.Self)
	a.noteSilence(&in)
	a.restartFollowTimeout(&in)
	a.endSwitchover(&in)
	a.beginAutomaticSwitchover(plan.Switch)
	calm := len(a.raft.notArmed) == 0 && plan.Nothing() && in.Request == decide.OperatorRequest{} && in.Peer.Age <= in.Timing.Silence
	a.mu.Unlock()

	if a.calm.Swap(calm) && !calm {
		poke(a.observeCh)
	}
	if in.Raft.Leads() {
		a.confirmed.Store(true)
	}
	if in.Raft.Void != "" {
		a.gate.End(plan.Closed) // Void: requests in progress get no answer either.
	}
	a.applyGate(&in, plan)
	a.noteLease(&in)
	a.virtualAddresses.allow(plan.Closed == "" || a.draining(&in))
	a.applyRoute(&in, plan)
	if plan.Relief != old.Relief {
		if plan.Relief != "" {
			a.log.Info("asking the other node to take over", "node", a.cfg.Other, "why", plan.Relief, "epoch", in.Record.Epoch)
		}
		a.pushState()
	}
	a.postgresRunner.offer(ctx, plan.Postgres)
	a.syncRunner.offer(ctx, plan.Sync)
	a.raftRunner.offer(ctx, plan.Raft)
	a.publishMetrics()
	return nextLook(&in, calm)
}

// nextLook returns the time until the next tick, or until the other node's silence exceeds its
// limit if that comes first.
func nextLook(in *decide.Input, calm bool) time.Duration {
	next := tick
	if calm {
		next = beat.Align(tickCalm)
	}
	if left := in.Timing.Silence - in.Peer.Age; left >= 0 && left < next {
		return left + time.Millisecond
	}
	return next
}

// noteLease logs when an expired lease is all that keeps this node from answering, and when the
// lease is back.
func (a *Agent) noteLease(in *decide.Input) {
	gone := a.gate.Closed() == ErrNoLease.Error()
	switch {
	case gone == a.noLease:
		return
	case gone:
		a.log.Warn("lease expired: this node answers no clients until it reaches a majority", "epoch", in.Record.Epoch, "mode", in.Record.Mode(), "leads", in.Raft.Leader,
			"otherNodeSilentFor", in.Peer.Silent.Round(time.Millisecond), "witnessSilentFor", in.Raft.WitnessSilent.Round(time.Millisecond))
	case a.gate.admits():
		a.log.Info("lease renewed: this node answers clients again", "epoch", in.Record.Epoch)
	}
	a.noLease = gone
}

// applyGate opens or closes the gate as planned.
func (a *Agent) applyGate(in *decide.Input, plan decide.Plan) {
	wasOpen := a.gate.isOpen()
	if plan.Closed != "" {
		a.gate.Close(plan.Closed)
	} else {
		a.gate.Open()
	}
	if open := a.gate.isOpen(); open != wasOpen {
		if open {
			a.log.Info("gate open: this node answers clients", "phase", "gate_open", "epoch", in.Record.Epoch, "timeline", in.Local.Timeline, "mode", in.Record.Mode())
			a.mu.Lock()
			a.local.servedEpoch = in.Record.Epoch
			a.mu.Unlock()
		} else {
			a.log.Info("gate closed", "why", plan.Closed, "epoch", in.Record.Epoch)
		}
		a.pushState()
	}
}
