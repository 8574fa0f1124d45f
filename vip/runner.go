package vip

import (
	"context"
	"log/slog"
	"net/netip"
	"reflect"
	"slices"
	"sync"
	"time"

	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"
)

// Runner runs a keeper for each VIP of a node. Create it with New, then call Run once.
type Runner struct {
	cfg     Config
	log     *slog.Logger
	updates chan update

	mu      sync.Mutex // guards keepers, which is replaced and never modified
	keepers []*keeperLoop
}

// update is a call of Update, which Run executes.
type update struct {
	vips []VIP
	done chan struct{}
}

// keeperLoop runs a keeper, and queues events for it from other goroutines.
type keeperLoop struct {
	keeper
	wake   chan struct{} // capacity 1
	claims chan Claim
	links  chan Link
	// cancel makes the keeper release its address and exit, which closes done.
	cancel context.CancelFunc
	done   chan struct{}
}

// maxQueued is how many claims or link changes can be queued for a keeper. It usually handles them
// immediately, and lost ones are repeated.
const maxQueued = 32

// linksAgain is the pause before interfaces are watched again after the kernel has closed the
// subscription.
const linksAgain = time.Second

// New checks the configuration and starts nothing.
func New(cfg Config) (*Runner, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	r := &Runner{cfg: cfg, log: cfg.Log, updates: make(chan update)}
	for _, v := range cfg.VIPs {
		r.keepers = append(r.keepers, r.newKeeper(v))
	}
	return r, nil
}

func (r *Runner) newKeeper(v VIP) *keeperLoop {
	cfg, addr := &r.cfg, v.Address.Addr()
	log := cfg.Log.With("vip", addr.String())
	l := &keeperLoop{wake: make(chan struct{}, 1), claims: make(chan Claim, maxQueued),
		links: make(chan Link, maxQueued), done: make(chan struct{})}
	l.keeper = keeper{
		vip: v, role: cfg.Role, host: cfg.Host, hook: newHook(cfg, v, log), log: log, onClaim: l.queueClaim,
		member:   func() []netip.Addr { return nil },
		peerMACs: func() []string { return nil }, inTouch: func() bool { return false },
		peerAnswers: func() bool { return cfg.PeerAnswers != nil && cfg.PeerAnswers(addr) },
		peerHolds:   func() bool { return false }, peerConns: cfg.PeerConnections, conns: cfg.Connections,
		drain:  drainFuncs{peerDrains: cfg.PeerDrains, lastBacklog: cfg.LastBacklog, changed: cfg.DrainChanged},
		status: Status{Address: v.Address, HookOnly: v.HookOnly}, logLimit: loglimit.New(loglimit.EveryMinute),
	}
	if cfg.MemberAddresses != nil {
		l.member = cfg.MemberAddresses
	}
	if cfg.PeerMACs != nil {
		l.peerMACs = func() []string { return cfg.PeerMACs(addr) }
	}
	if cfg.InTouch != nil {
		l.inTouch = cfg.InTouch
	}
	if cfg.PeerHolds != nil {
		l.peerHolds = func() bool { return cfg.PeerHolds(addr) }
	}
	if cfg.Connections == nil {
		l.conns = &Connections{}
	}
	return l
}

// Run keeps the addresses until ctx is done, then removes them and returns nil.
func (r *Runner) Run(ctx context.Context) error {
	var all sync.WaitGroup
	defer all.Wait()
	watch := sync.OnceFunc(func() { all.Go(func() { r.watchLinks(ctx) }) }) // only if there are addresses
	start := func(k *keeperLoop) {
		watch()
		var own context.Context
		own, k.cancel = context.WithCancel(ctx)
		all.Go(func() { k.runWithHook(own) })
	}
	for _, k := range r.list() {
		start(k)
	}
	for {
		select {
		case <-r.cfg.Role.Changed():
			for _, k := range r.list() {
				k.poke()
			}
		case u := <-r.updates:
			r.replace(u.vips, start)
			close(u.done)
		case <-ctx.Done():
			return nil
		}
	}
}

// Update changes the addresses while Run runs. It returns when those that were removed or changed
// are released. The others are not interrupted.
func (r *Runner) Update(ctx context.Context, vips []VIP) error {
	cfg := r.cfg
	cfg.VIPs = vips
	if err := cfg.validate(); err != nil {
		return err
	}
	u := update{vips, make(chan struct{})}
	select {
	case r.updates <- u:
		<-u.done
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// replace stops the old keepers before it starts new ones, which may have the same address. In the
// meantime, the others notice a change of the role within checkEvery.
func (r *Runner) replace(vips []VIP, start func(*keeperLoop)) {
	old := r.list()
	next := make([]*keeperLoop, len(vips))
	var leaving []*keeperLoop
	for _, k := range old {
		if i := slices.IndexFunc(vips, func(v VIP) bool { return reflect.DeepEqual(v, k.vip) }); i >= 0 {
			next[i] = k
			continue
		}
		k.cancel()
		leaving = append(leaving, k)
	}
	for _, k := range leaving {
		<-k.done
	}
	for i, v := range vips {
		if next[i] == nil {
			next[i] = r.newKeeper(v)
			start(next[i])
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.keepers = next
}

func (r *Runner) list() []*keeperLoop {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.keepers
}

// Status returns the status of each VIP, in the configuration's order.
func (r *Runner) Status() []Status {
	var out []Status
	for _, k := range r.list() {
		k.mu.Lock()
		out = append(out, k.status)
		k.mu.Unlock()
	}
	return out
}

// Empty reports whether there are no addresses. It doesn't wait for a keeper.
func (r *Runner) Empty() bool { return len(r.list()) == 0 }

func (r *Runner) watchLinks(ctx context.Context) {
	for ctx.Err() == nil {
		err := r.cfg.Host.Links(ctx, func(l Link) {
			for _, k := range r.list() {
				offer(k.links, l)
			}
		})
		if ctx.Err() != nil {
			return
		}
		r.log.Warn("watching the interfaces failed; retrying", "error", err)
		select {
		case <-time.After(linksAgain):
		case <-ctx.Done():
		}
	}
}

func (l *keeperLoop) poke() { offer(l.wake, struct{}{}) }

func (l *keeperLoop) queueClaim(c Claim) { offer(l.claims, c) }

// offer drops the value if the channel is full.
func offer[T any](to chan T, v T) {
	select {
	case to <- v:
	default:
	}
}

func (l *keeperLoop) runWithHook(ctx context.Context) {
	defer close(l.done)
	hookCtx, stopHook := context.WithCancel(context.WithoutCancel(ctx))
	var hook sync.WaitGroup
	hook.Go(func() { l.hook.run(hookCtx) })
	l.run(ctx)
	stopHook() // the address is gone, so the hook may take its time
	hook.Wait()
}

func (l *keeperLoop) run(ctx context.Context) {
	t := time.NewTimer(0)
	defer t.Stop()
	for done := ctx.Done(); !l.ending || l.held; {
		select {
		case c := <-l.claims:
			l.claimed(time.Now(), c)
		case k := <-l.links:
			l.linkChanged(time.Now(), k)
		case <-l.wake:
		case <-t.C:
		case <-done:
			l.ending, done = true, nil
		}
		t.Reset(timers.Align(l.step(time.Now())))
	}
	l.closeSegment()
}
