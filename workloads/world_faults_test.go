package workloads

import (
	"context"
	"errors"
	"time"

	"kineshim/internal/timers"
)

// faults are those of the whole site. The zero value is healthy.
type faults struct {
	witnessDown, peerLinkCut, paused bool
	// leaseExpired means that the primary serves without the leader lease.
	leaseExpired bool
	// switchDown fails all calls of the power switches, and switchStuck lets them acknowledge "off" but stay on.
	switchDown, switchStuck bool
	// budgetExhausted refuses the eviction of ready pods.
	budgetExhausted bool
	// endpointsStuck stops the updates of the EndpointSlices of pods.
	endpointsStuck bool
	// podsCrash keeps pods from becoming ready.
	podsCrash bool
	// defects are the apps' own.
	defects map[*app]defect
	// writeLatency delays each change of a Kubernetes object.
	writeLatency time.Duration
	// pingTimeout is how long the test of a silent machine takes. Its result is then that old.
	pingTimeout time.Duration
	// peerLag is how long after a cut only pings are answered, because the servers' connection backs off.
	peerLag time.Duration
	// onStep is called before and after each effect, and may change the world. The manager gets its error.
	onStep func(step) error
}

// defect is what is wrong with all pods of an app. The zero value is healthy.
type defect struct {
	broken bool
	// reason is why the kubelet can't run the container; "": it runs.
	reason   string
	startsIn time.Duration
}

var (
	slowStart    = defect{startsIn: 4 * time.Minute}
	failingProbe = defect{broken: true}
	missingImage = defect{broken: true, reason: "ImagePullBackOff"}
)

func (w *world) setDefect(a *app, d defect) {
	w.logf("%s is now %+v", a.name, d)
	if w.defects == nil {
		w.defects = map[*app]defect{}
	}
	w.defects[a] = d
}

// machineFaults are those of one server. The zero value is healthy.
type machineFaults struct {
	unplugged, k3sDown, kubeletDown, kineshimStopped bool
	// unitActivating is what systemd says about k3s.
	unitActivating bool
	// These end by themselves.
	unpluggedUntil, frozenUntil time.Time
}

func (m *machine) pullCable(d time.Duration) {
	m.w.logf("%s is unplugged for %v", m.name, d)
	m.unpluggedUntil = time.Now().Add(d)
}

// freeze pauses the machine, as a hypervisor does. Its clock keeps running. Send it no request meanwhile.
func (m *machine) freeze(d time.Duration) {
	m.w.logf("%s is frozen for %v", m.name, d)
	m.frozenUntil = time.Now().Add(d)
}

// awaitThaw stops a manager's goroutine while its machine is frozen. It releases the world's mutex meanwhile.
func (p *process) awaitThaw() {
	for p.frozen() && p.ctx.Err() == nil {
		left := time.Until(p.frozenUntil)
		p.w.mu.Unlock()
		timers.Sleep(p.ctx, left)
		p.w.mu.Lock()
	}
}

// step is the moment before or after an effect: a write to the API, a use of a switch, or a switchover.
type step struct {
	by   *machine
	what string
	done bool
}

var errInjected = errors.New("injected failure")

// effect applies a manager's action to the world, between two steps.
func (p *process) effect(what string, apply func() error) error {
	return p.effectWithin(p.ctx, what, apply)
}

// effectWithin is an effect that doesn't happen if its context ends while the machine is frozen.
func (p *process) effectWithin(ctx context.Context, what string, apply func() error) error {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()

	err := p.reach(step{by: p.machine, what: what})
	if p.frozen() {
		p.awaitThaw()
		err = errors.Join(err, p.ctx.Err(), ctx.Err())
	}
	if err != nil {
		return err
	}

	p.w.logf("%s: %s", p.name, what)
	if err := apply(); err != nil {
		p.w.logf("  failed: %v", err)
		return err
	}
	return p.reach(step{by: p.machine, what: what, done: true})
}

func (p *process) reach(s step) error {
	if p.ctx.Err() == nil && p.w.onStep != nil {
		if err := p.w.onStep(s); err != nil {
			p.w.logf("%s: %v: %s", p.name, err, s.what)
			return err
		}
	}
	return p.ctx.Err()
}

// crash and failCall are what can happen at a step. After an effect, failCall is a lost response.
func crash(s step) error {
	s.by.kill()
	return nil
}

func failCall(step) error { return errInjected }

// heal ends the faults, and switches the machines on. onStep stays, so that it can interrupt the recovery.
func (w *world) heal() {
	w.logf("all faults end")
	w.faults = faults{onStep: w.onStep}
	for _, m := range w.machines() {
		m.machineFaults = machineFaults{}
		m.powerOn()
	}
}
