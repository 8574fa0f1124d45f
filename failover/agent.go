// Package failover runs a data node. Its Agent is a loop: it reads the node's state, asks package
// decide what to do next, and runs that through package actions. The packages below:
//
//   - state: everything that the node knows, as one pure value
//   - datanode: that value's lock, and the interfaces to PostgreSQL, Raft, the engine and the clock
//   - observe, peer: update the state from PostgreSQL and the disk, and from the other data node
//   - decide: the rules
//   - actions: what the rules ask for, such as a takeover, going solo, or a rebuild
//   - gate: whether this node may answer clients at this moment
//   - control, cutover, shutdown: operators' requests
//   - lostwrites: committed changes that only this node has
//   - report: status and metrics
//
// integration/sim runs all of them against models of PostgreSQL, disks and links.
package failover

import (
	"context"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/failover/actions"
	"kineshim/failover/control"
	"kineshim/failover/cutover"
	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/observe"
	"kineshim/failover/peer"
	"kineshim/failover/report"
	"kineshim/failover/state"
	"kineshim/internal/timers"
)

const (
	// tick is how often the agent decides when nothing wakes it, and so the resolution of all
	// timeouts except the peer's silence; see nextDecision.
	tick = 50 * time.Millisecond
	// tickCalm is the longest pause while the node is calm.
	tickCalm = 100 * time.Millisecond
	// publishEvery is how often metrics are published: collecting them costs more than a decision.
	publishEvery = 200 * time.Millisecond
	// engineStopPatience is how long the engine's last commit may delay an exit.
	engineStopPatience = 500 * time.Millisecond
	// unpairedWarning is how long the cluster may be unpaired without a warning: longer than a reboot.
	unpairedWarning = 5 * time.Minute
)

// Agent runs one data node. Create it with New, then call Run once. Config.Engine may be set in
// between, since an engine needs the gate and the routes.
type Agent struct {
	*datanode.Node
	VIPPermit *gate.VIPPermit

	router      *gate.Router
	runner      *actions.Runner
	connections peer.Throttle
	metrics     atomic.Pointer[report.Metrics]
	// noLease: it has been logged that an expired lease is all that keeps the gate closed.
	noLease bool
	// unpairedSince is when the cluster stopped being paired, and warned whether that has been logged.
	unpairedSince time.Time
	warned        bool
}

// New creates an agent and starts nothing.
func New(cfg datanode.Config) *Agent {
	n := datanode.New(cfg)
	n.Update(func(s *state.State, _ time.Time) { s.Postgres.Inspecting = true }) // the other node may ask before Run
	return &Agent{Node: n, VIPPermit: gate.NewVIPPermit(n.Gate), router: gate.NewRouter(), runner: actions.NewRunner(n)}
}

// Run runs the node until ctx is done. Then it closes the gate, cancels running actions and stops
// PostgreSQL. Call Leave first for a clean switchover.
func (a *Agent) Run(ctx context.Context) error {
	if err := a.Inspect(ctx); err != nil { // package observe retries
		a.Log.Warn("inspect the data directory", "error", err)
	}
	if _, err := a.Postgres.MajorVersion(ctx); err != nil { // the next start or clone retries
		a.Log.Warn("can't determine the installed PostgreSQL version", "error", err)
	}
	changes, stop := a.Store.Changes()
	defer stop()
	observe.Start(ctx, a.Node)
	cutover.StartCleanup(ctx, a.Node)
	a.Go(func() { peer.Run(ctx, a.Node) })
	a.Go(func() { peer.WatchLink(ctx, a.Node) })
	t := time.NewTimer(tick)
	defer t.Stop()
	for ctx.Err() == nil {
		t.Reset(a.step(ctx))
		if a.Heartbeat != nil {
			a.Heartbeat()
		}
		select {
		case <-ctx.Done():
		case <-a.Decide:
		case <-changes:
		case <-t.C:
		}
	}
	a.Gate.End("stopping")
	a.VIPPermit.Allow(false)
	a.router.Set(gate.Route{Why: "kineshim is stopping"})
	a.runner.Wait()
	a.Stop()
	return a.halt(context.WithoutCancel(ctx))
}

// halt stops the engine, and then PostgreSQL. If the engine's last commit waits for a standby that has
// stopped, the engine stops only when PostgreSQL does.
func (a *Agent) halt(ctx context.Context) error {
	closing, closed := context.WithTimeout(ctx, engineStopPatience)
	var engine sync.WaitGroup
	defer engine.Wait()
	engine.Go(func() {
		defer closed()
		a.Engine.StopEngine()
	})
	<-closing.Done()

	ctx, cancel := context.WithTimeout(ctx, actions.StopTimeout)
	defer cancel()
	return actions.Halt(ctx, a.Node)
}

// Leave hands a primary's role over before the process exits, if the standby can take it soon.
func (a *Agent) Leave(ctx context.Context, why string, shortenReplay func(context.Context)) {
	control.Leave(ctx, a.Node, why, shortenReplay)
}

// step decides once and starts what was decided. It returns how long to wait before the next
// decision if nothing happens earlier.
func (a *Agent) step(ctx context.Context) time.Duration {
	var (
		v       *datanode.View
		changes state.Changes
	)
	a.Update(func(s *state.State, now time.Time) { s.NoteVIPs(a.VIPStates(), len(a.UnavailablePorts()), now) })
	a.Transact(func(live *datanode.View) {
		changes = live.Decide(&live.In, live.Now)
		v, live.State = live, new(*live.State)
	})
	in, calm := &v.In, v.Calm(&v.In)
	if a.Decided != nil {
		a.Decided(in, v.Plan)
	}
	a.announce(v, changes)
	if changes.HandoverCounted {
		a.Go(a.StoreRepair) // decisions must not wait for a failing disk
	}
	if a.Calm.Swap(calm) && !calm {
		a.Observe.Send()
	}
	if in.Raft.Leads() {
		a.Gate.Confirmed.Store(true)
	}
	a.applyGate(v)
	a.logLease(in)
	a.logUnpaired(v)
	v.Holds = a.Gate.Holds() // applyGate may have ended the session
	a.VIPPermit.Allow(v.Plan.Closed == "" || v.Draining())
	a.router.Set(gate.RouteFor(in, v.Plan, a.PeerAddress))
	if changes.Relief { // after applyGate, so that the request reports the gate as closed
		if v.Plan.Relief != "" {
			a.Log.Info("asking the other node to take over", "node", a.Other, "why", v.Plan.Relief, "epoch", v.Record.Epoch)
		}
		a.Push.Send()
	}
	a.runner.Offer(ctx, v.Plan)
	if old := a.metrics.Load(); old == nil || v.Now.Sub(old.At) >= publishEvery {
		a.metrics.Store(report.Collect(a.Node))
	}
	return nextDecision(in, calm)
}

// nextDecision returns the time until the next tick, or until the other node's silence exceeds its
// limit if that comes first.
func nextDecision(in *decide.Input, calm bool) time.Duration {
	next := tick
	if calm {
		next = timers.Align(tickCalm)
	}
	if left := in.Timing.Silence - in.Peer.Age; left >= 0 && left < next {
		return left + time.Millisecond
	}
	return next
}

// applyGate opens or closes the gate as planned.
func (a *Agent) applyGate(v *datanode.View) {
	rec, closed := v.Record, v.Plan.Closed
	if v.Raft.Void != "" {
		a.Gate.End(closed) // requests in progress get no response either
	}
	wasOpen := a.Gate.IsOpen()
	if closed != "" {
		a.Gate.Close(closed)
	} else {
		a.Gate.Open()
	}
	if v.Peer.Foreign {
		a.Gate.Unlearn()
	}
	switch {
	case wasOpen == (closed == ""):
		return
	case wasOpen:
		a.Log.Info("gate closed", "why", closed, "epoch", rec.Epoch)
	default:
		a.Log.Info("gate open: this node answers clients", "phase", "gate_open", "epoch", rec.Epoch,
			"timeline", v.In.Local.Timeline, "mode", rec.Mode())
		a.Update(func(s *state.State, _ time.Time) { s.Tenure.ServedEpoch = rec.Epoch })
	}
	a.Push.Send()
}

// announce logs the consequences of a decision, and triggers the next decision if one is due.
func (a *Agent) announce(v *datanode.View, c state.Changes) {
	rec := v.Record
	switch {
	case c.Silence && v.Peer.Silent:
		a.Log.Log(context.Background(), peer.AbsenceLevel(&v.Peer), "the other node is silent", "node", a.Other,
			"for", v.In.Peer.Silent.Round(time.Millisecond), "primary", rec.Primary, "epoch", rec.Epoch, "mode", rec.Mode())
	case c.Silence:
		a.Log.Info("the other node answers again", "node", a.Other, "itsRole", v.Peer.Last.Role,
			"itsEpoch", v.Peer.Last.Epoch, "epoch", rec.Epoch)
	}
	if c.SwitchoverFailed != "" {
		a.Log.Warn("switchover abandoned; staying primary, unless the promotion is already being committed",
			"to", c.SwitchoverFailed)
	}
	if c.SwitchoverBegan {
		a.Log.Warn("automatic switchover begins", "to", a.Other, "why", v.Plan.Switch)
		a.Decide.Send()
	}
}

// logLease logs when an expired lease is all that keeps this node from serving, and when the lease
// is renewed.
func (a *Agent) logLease(in *decide.Input) {
	closed := a.Gate.Closed()
	expired := closed == gate.ErrNoLease.Error()
	switch {
	case expired == a.noLease:
	case expired:
		a.Log.Warn("lease expired: this node answers no clients until it reaches a majority",
			"epoch", in.Record.Epoch, "mode", in.Record.Mode(), "leads", in.Raft.Leader,
			"otherNodeSilentFor", in.Peer.Silent.Round(time.Millisecond),
			"witnessSilentFor", in.Raft.WitnessSilent.Round(time.Millisecond))
	case closed == "":
		a.Log.Info("lease renewed: this node answers clients again", "epoch", in.Record.Epoch)
	}
	a.noLease = expired
}

// logUnpaired warns once if the cluster stays unpaired, for example because a member that was
// stopped doesn't return.
func (a *Agent) logUnpaired(v *datanode.View) {
	switch {
	case v.Record.Paired():
		a.unpairedSince, a.warned = time.Time{}, false
	case a.unpairedSince.IsZero():
		a.unpairedSince = v.Now
	case !a.warned && v.Now.Sub(a.unpairedSince) > unpairedWarning:
		a.warned = true
		a.Log.Warn("automatic failover is not armed", "for", unpairedWarning,
			"why", strings.Join(report.Status(a.Node, v).NotArmed, "; "))
	}
}

// ReportDatabaseLoad shows this node as busy until done is called, so that no rolling restart begins.
func (a *Agent) ReportDatabaseLoad() (done func()) {
	a.Transact(func(v *datanode.View) { v.Requests.DatabaseLoads++ })
	return func() { a.Transact(func(v *datanode.View) { v.Requests.DatabaseLoads-- }) }
}
