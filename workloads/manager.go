// Package workloads moves pods off a server that has failed or is about to stop. DESIGN.md explains
// how. Nothing in the datastore waits for it.
package workloads

import (
	"bytes"
	"context"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/config"
	"kineshim/internal/timers"
	"kineshim/workloads/identity"
	"kineshim/workloads/liveness"
)

const (
	// stepEvery is how often the loop checks whether anything is due, and alertEvery replaces it
	// while the other server isn't heard.
	stepEvery, alertEvery = 500 * time.Millisecond, 100 * time.Millisecond
	// idleEvery is the interval of passes over Kubernetes' objects, and busyEvery replaces it while
	// there is something to do.
	idleEvery, busyEvery = 10 * time.Second, time.Second
	// startingEvery replaces idleEvery while applications are starting.
	startingEvery = 3 * time.Second
	// suspectEvery replaces it while the other server's API server is down.
	suspectEvery = 2 * time.Second
	// loadTimeout limits the wait for the datastore when the identity is read.
	loadTimeout = 3 * time.Second
)

// Standing is the data node's place in the cluster at one moment.
type Standing struct {
	// Primary means that it serves, and Majority that it has the leader lease too.
	Primary, Majority bool
	Paused            bool
	// PeerHeard is the time of the other data node's last message; zero if that is overdue.
	PeerHeard time.Time
	// PeerStopping means that its last message, however old, has announced that it stops.
	PeerStopping bool
	// PeerInstance identifies the process that has sent that message; "": there was none.
	PeerInstance string
	// AddressOn is the server that should have the virtual addresses; "": there are none.
	AddressOn string
}

// Ping tests whether the other server's machine is up, within a few seconds. Neither result is true
// if it can't be tested.
type Ping func() (heard, silent bool)

// Config connects a Manager to its data node.
type Config struct {
	Self, Other string
	DataDir     string
	// Rehearsal means that no pod may run. The restored identity is then ignored, because the conditions
	// would advise starting the pods.
	Rehearsal bool
	// RunDir is emptied when the machine boots; "": there is no such directory.
	RunDir string
	// BootID identifies this machine's boot; "": unknown.
	BootID   string
	Settings func() config.Workloads
	Standing func() Standing
	// Ping tests the other machine from here, and WitnessPing from the witness.
	Ping, WitnessPing Ping
	// Armed reports whether failover is, and this server would keep the primary role. TakeOver asks the
	// primary for a switchover to this server.
	Armed    func() bool
	TakeOver func(ctx context.Context, why string) error
	// K3sIsStarting reports whether k3s's unit is in the middle of its start.
	K3sIsStarting func(context.Context) bool
	// Addresses returns this machine's own IP addresses.
	Addresses func() ([]string, error)
	Datastore etcdserverpb.KVClient
	Catalog   func(context.Context) (Catalog, error)
	Log       *slog.Logger
}

// Manager runs on both data nodes. Each watches the other's machine and drains its own Node, and
// the primary does the rest. Its methods are safe for concurrent use.
type Manager struct {
	cfg Config
	sys system
	// api is nil while moving pods is disabled.
	api atomic.Pointer[api]
	// catalog is nil until it has been read.
	catalog atomic.Pointer[Catalog]
	// shuttingDown means that this process has drained its Node for a shutdown.
	shuttingDown atomic.Bool
	announcement announcement
	// rescuing is held during a pass over an incident.
	rescuing sync.Mutex
	// switching is true while a goroutine in workers uses the power switch, and resetting while one resets
	// connections.
	switching, resetting atomic.Bool
	// resetFailed means that such a failure has been logged.
	resetFailed atomic.Bool
	workers     sync.WaitGroup
	// actedAt is the time of the last pass over an incident. Only the loop uses it.
	actedAt time.Time
	// served means that this process has been the primary. Only the loop uses it.
	served bool

	mu       sync.Mutex // guards the fields below
	started  time.Time
	tracker  *liveness.Tracker
	identity []byte
	incident incident
	// peerSince is the time since which the other data node is heard without a pause; zero: it isn't.
	peerSince time.Time
	// onlyMachineHeard means that at the last observation the other machine answered, but not its kineshim.
	onlyMachineHeard bool
	// identityLoaded means that it is known whether moving pods is enabled.
	identityLoaded bool
	// enabledAt is when this process has loaded the current identity.
	enabledAt time.Time
	// failure is the error of the last pass, and seen what the last successful one saw.
	failure error
	seen    observation
	// blind means that the last pass saw nothing, and no request has since.
	blind bool
	// unitStartingSince is when k3s's unit was first seen to be starting; zero: it isn't.
	unitStartingSince time.Time
	// unchangedAt is when it was last known that no API server could have ended the outage in seen.
	unchangedAt time.Time
}

// New creates a Manager and starts nothing.
func New(cfg Config) *Manager {
	m := &Manager{cfg: cfg, sys: realSystem}
	m.startTracking()
	return m
}

func (m *Manager) startTracking() {
	now := time.Now()
	tracker := liveness.New(now, wasSettled(m.cfg.RunDir))

	m.mu.Lock()
	defer m.mu.Unlock()
	m.started, m.tracker = now, tracker
}

// Run returns when ctx is done.
func (m *Manager) Run(ctx context.Context) {
	m.startTracking() // after crashes, Run is called hours after New, and the hold-off must not be over by then

	m.workers.Go(func() { m.watch(ctx) })
	m.workers.Go(func() { m.followIdentity(ctx) })
	m.workers.Go(func() { m.withdrawEarly(ctx) })
	m.workers.Go(func() { m.followK3sUnit(ctx) })
	var (
		due  time.Time
		last situation
	)
	for {
		now := m.situation()
		m.served = m.served || now.primary
		if a := m.api.Load(); a != nil && (now != last || !time.Now().Before(due)) {
			last, due = now, time.Now().Add(m.pass(ctx, a, now))
		}
		if !timers.Sleep(ctx, timers.Align(m.stepInterval())) {
			break
		}
	}

	// This isn't deferred: a panic would wait forever, instead of ending the process.
	m.workers.Wait()
}

// stepInterval is short while a verdict may be near.
func (m *Manager) stepInterval() time.Duration {
	if m.api.Load() != nil && m.cfg.Standing().PeerHeard.IsZero() && !m.situation().act {
		return alertEvery
	}
	return stepEvery
}

// situation is what a pass depends on. A change causes one at once.
type situation struct {
	// act means that the other server's pods are to be moved, and off that there is proof.
	act, off bool
	// silent means that the other machine is.
	primary, silent bool
}

func (m *Manager) situation() situation {
	s := m.cfg.Standing()
	v, in := m.current()
	off := in.proof != ""
	unheard := s.PeerHeard.IsZero() // newer than the verdict, by up to observeEvery
	act := s.Primary && unheard && (off || v.Lost && !s.Paused)
	return situation{act: act, off: off, primary: s.Primary, silent: v.Silent}
}

// pass brings Kubernetes in line with the situation, and returns when the next one is due.
func (m *Manager) pass(ctx context.Context, a *api, s situation) time.Duration {
	var (
		busy bool
		err  error
	)
	began := time.Now()
	if s.act {
		m.actedAt = began
		busy, err = m.rescue(ctx, a)
	}
	if !busy && err == nil {
		busy, err = m.upkeep(ctx, a, s.primary && !s.act)
	}
	if ctx.Err() == nil {
		m.noteResult(err, began)
	}
	if busy {
		return busyEvery
	}
	apiServers := m.countAPIServers(ctx)
	switch now := m.standpoint(); {
	case err != nil && s.act:
		return busyEvery
	// A missing API server is an early sign that its Node will turn NotReady.
	case !s.silent && (slices.Contains(now.notReady, now.AddressOn) || apiServers == 1):
		return suspectEvery
	case now.blind, now.isReturning(), len(now.outage.Pending) > 0, !s.silent && len(now.outage.All()) > 0,
		len(now.outage.Starting) > 0:
		return startingEvery
	}
	return idleEvery
}

func (m *Manager) noteResult(err error, began time.Time) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err != nil && m.failure == nil {
		m.cfg.Log.Info("can't manage pods at the moment; retrying", "error", err)
	}
	m.failure = err
	m.blind = err != nil && m.seen.at.Before(began)
}

// followIdentity picks up changes from the other server or from a restore. While the datastore is
// unavailable, the last identity stays in use.
func (m *Manager) followIdentity(ctx context.Context) {
	for {
		every := idleEvery
		if err := m.loadIdentity(ctx); err != nil {
			m.cfg.Log.Debug("can't load the identity for Kubernetes", "error", err)
			every = busyEvery
		} else if m.Enabled() {
			m.loadCatalog(ctx)
		}
		if !timers.Sleep(ctx, timers.Align(every)) {
			return
		}
	}
}

func (m *Manager) loadIdentity(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()
	stored, err := identity.Load(ctx, m.cfg.Datastore)
	if err != nil {
		return err
	}
	if m.cfg.Rehearsal {
		stored = nil
	}

	m.mu.Lock()
	defer m.mu.Unlock()
	if bytes.Equal(stored, m.identity) {
		m.identityLoaded = true
		return nil
	}
	var a *api
	if stored != nil {
		if a, err = m.newAPI(stored); err != nil {
			return err
		}
	}
	m.api.Store(a)
	m.identity, m.identityLoaded, m.failure, m.seen = stored, true, nil, observation{}
	m.enabledAt = time.Now()
	m.cfg.Log.Info("moving pods between the servers", "enabled", a != nil)
	return nil
}
