// Package datanode is what the parts of a data node's agent share: the interfaces to the outside
// (Config), the gate, and the node's state behind its only lock.
package datanode

import (
	"context"
	"crypto/rand"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/failover/decide"
	"kineshim/failover/gate"
	"kineshim/failover/state"
	"kineshim/internal/process/loglimit"
	pb "kineshim/proto"
)

// Node is safe for concurrent use. The functions passed to Update, Apply and Transact run under its
// lock: they must not block, or call any of its methods.
type Node struct {
	Config
	Gate *gate.Gate
	// Instance identifies this process.
	Instance string
	// Decide, Push and Observe request an immediate decision, exchange with the other node, and
	// observation of PostgreSQL.
	Decide, Push, Observe Signal
	// Check, CheckWAL and Scrub wake the goroutines that verify the data.
	Check, CheckWAL, Scrub Signal
	// Calm is state.Calm at the last decision.
	Calm atomic.Bool

	// stopped is closed by Stop, which waits for tasks. stopping orders that with their starts.
	stopping sync.Mutex
	stopped  chan struct{}
	tasks    sync.WaitGroup
	failures *loglimit.Limiter
	// marking orders the writes of the files about damage, so that the latest state is written last.
	marking sync.Mutex

	mu    sync.Mutex // guards the fields below
	state state.State
	// sentinel is that of state.Primary.Session; nil unless that is open.
	sentinel Sentinel
}

// Signal wakes one receiver, now or when it next waits.
type Signal chan struct{}

// Send never blocks.
func (s Signal) Send() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// New returns a node that knows nothing yet.
func New(cfg Config) *Node {
	if cfg.Now == nil {
		cfg.Now = time.Now
	}
	return &Node{
		Config: cfg, Gate: gate.New(cfg.Store), Instance: rand.Text(),
		Decide: make(Signal, 1), Push: make(Signal, 1), Observe: make(Signal, 1),
		Check: make(Signal, 1), CheckWAL: make(Signal, 1), Scrub: make(Signal, 1),
		stopped: make(chan struct{}), failures: loglimit.New(time.Hour), state: state.New(cfg.Setup, cfg.Now()),
	}
}

// State returns a copy of the state.
func (n *Node) State() state.State {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.state
}

// Update applies an event to the state.
func (n *Node) Update(event func(s *state.State, now time.Time)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	event(&n.state, n.Now())
	if n.sentinel != nil && !n.state.Primary.Session.Open {
		n.sentinel.Close()
		n.sentinel = nil
	}
}

// Token returns the token for a query of PostgreSQL that begins now.
func (n *Node) Token() (t state.Token) {
	n.Update(func(s *state.State, _ time.Time) { t = s.Token() })
	return t
}

// Apply is Update for the result of such a query. It discards the result if PostgreSQL has exited,
// or was started or promoted, since the token was taken.
func (n *Node) Apply(t state.Token, result func(s *state.State, now time.Time)) {
	n.Update(func(s *state.State, now time.Time) {
		if s.Current(t) {
			result(s, now)
		}
	})
}

// View is the state together with its environment at one moment.
type View struct {
	*state.State
	state.Env
	In decide.Input
	// Admits and Holds are the results of the gate's methods of those names.
	Admits, Holds bool
}

// InSession reports whether the session of the generation is still the current one, and alive.
func (v *View) InSession(generation uint64) bool {
	return v.Primary.Generation == generation && v.SessionAlive
}

// Draining reports whether the gate is closed for a switchover while requests in progress are still
// answered. The other node must treat that as an open gate: if it dropped its route, it would cut
// off the requests that it has forwarded.
func (v *View) Draining() bool { return v.In.Request.SwitchTo != "" && v.In.Local.Engine && v.Holds }

// Transact is Update for an event that depends on the environment. The view is valid only during the
// call.
func (n *Node) Transact(event func(v *View)) {
	n.Update(func(s *state.State, now time.Time) {
		v := &View{State: s, Env: n.readEnv(now), Admits: n.Gate.Admits(), Holds: n.Gate.Holds()}
		if s.Note(&v.Env) {
			n.Log.Info("leads", "phase", "elected", "term", v.Raft.Term)
			n.Push.Send()
		}
		v.In = s.Input(&v.Env)
		event(v)
	})
}

// View returns a view of a copy of the state.
func (n *Node) View() (view *View) {
	n.Transact(func(v *View) { view, v.State = v, new(*v.State) })
	return view
}

// readEnv reads the environment. n.mu is held.
func (n *Node) readEnv(now time.Time) state.Env {
	// Pairing and the lease come before the record; see gate.checkLease. So does the barrier: a leader
	// that has passed it has applied everything committed, but perhaps only just now.
	env := state.Env{Now: now, Pairing: n.Gate.Pairing.Load()}
	env.Raft = n.Store.Status()
	env.Record, _ = n.Store.Record()
	env.Reenrolled = env.Record.IsUnpairedReplacement(n.ServerID)
	env.Confirmed = n.Gate.Confirmed.Load()
	env.SessionAlive, env.Solo = n.sentinel != nil && n.sentinel.Alive(), n.Postgres.SoloConnected()
	env.KeepData = n.LostWrites.Set(n.state.Rebuild.TailID).GetDataDirectory() != ""
	select {
	case <-n.Engine.EngineFailed(): // nil, and so never ready, without an engine
		env.EngineFailed = true
	default:
	}
	if n.Disk != nil {
		env.Disk = n.Disk.State()
	}
	return env
}

// BeginSession starts the next generation with a sentinel. It fails if PostgreSQL is no longer the
// promoted one.
func (n *Node) BeginSession(sentinel Sentinel) (ok bool) {
	var token gate.Token
	n.Update(func(s *state.State, _ time.Time) {
		if ok = s.Run.Up && s.Primary.Epoch != 0; !ok {
			sentinel.Close()
			return
		}
		if n.sentinel != nil {
			n.sentinel.Close()
		}
		s.SessionOpened()
		n.sentinel, token = sentinel, gate.Token{Epoch: s.Primary.Epoch, Generation: s.Primary.Generation}
	})
	if ok {
		n.Gate.Begin(token, sentinel)
		n.OnClosed(sentinel.Closed(), n.Decide.Send)
	}
	return ok
}

// VIPStates returns the state of this node's virtual addresses.
func (n *Node) VIPStates() []*pb.VipState {
	if n.VIPs == nil {
		return nil
	}
	return n.VIPs()
}

// UnavailablePorts returns why clients of the virtual addresses would not be served here.
func (n *Node) UnavailablePorts() []string {
	if n.Ports == nil {
		return nil
	}
	return n.Ports()
}

// LogFailure logs why work failed that is repeated every few seconds, maybe for weeks: a new error
// immediately, and the same one every hour. After a success, the next error is new.
func (n *Node) LogFailure(ctx context.Context, what string, err error) {
	switch {
	case err == nil:
		n.failures.Forget(what)
	case ctx.Err() == nil:
		if line := n.failures.Allow(n.Now(), what, err.Error()); line.Due {
			n.Log.Warn(what, "error", err, "suppressed", line.Suppressed)
		}
	}
}

// Go runs f in a goroutine that Stop waits for. Once Stop has begun, it does nothing: requests and the
// engine may still call it then.
func (n *Node) Go(f func()) {
	n.stopping.Lock()
	defer n.stopping.Unlock()

	select {
	case <-n.stopped:
	default:
		n.tasks.Go(f)
	}
}

// OnClosed runs f once c is closed, unless the node stops first. A nil c is never closed.
func (n *Node) OnClosed(c <-chan struct{}, f func()) {
	n.Go(func() {
		select {
		case <-c:
			f()
		case <-n.stopped:
		}
	})
}

// Stopped is closed by Stop.
func (n *Node) Stopped() <-chan struct{} { return n.stopped }

// Stop waits for all goroutines. Their contexts must have been canceled.
func (n *Node) Stop() {
	n.stopping.Lock()
	close(n.stopped)
	n.stopping.Unlock()

	n.tasks.Wait()
}
