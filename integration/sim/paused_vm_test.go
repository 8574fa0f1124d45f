package sim

import (
	"sync"
	"time"

	"kineshim/testkit/memnet"
)

var pausedVMScenarios = []scenario{
	{"a hypervisor pauses the primary", func(w *world) {
		for _, heal := range w.a.resumeAsFormerPrimary() {
			w.schedule(w.random(2*w.timing.Silence), heal)
		}
		w.sleep(3 * w.timing.Silence)
	}},
	{"reads continue while either other voter is silent", func(w *world) {
		for _, silent := range []*machine{w.b, w.w} {
			w.a.rearms()
			heal := w.cutBetween(w.a, silent)
			for range 3 {
				w.require(w.paired(), "the record says solo, so reads need no heartbeat")
				reads := w.check.reads
				w.await("a reads", 2*w.clientEvery, func() bool { return w.check.reads > reads })
			}
			heal()
		}
	}},
}

var pausedVMMutants = []mutant{
	broken("read-trusts-lease", "a read waits for a heartbeat, whatever the lease says",
		byScenario("a hypervisor pauses the primary"),
		inside(inGate, "func (g *Gate) mayHaveSuccessor() bool {", "return false")),
	broken("read-shares-earlier-heartbeat", "only a heartbeat that was sent after a read began confirms it",
		killer{pkg: inVoter, test: "TestConfirmLeadership_IgnoresEarlierHeartbeats"},
		before(inElection, "waiting.end(req.Term)", "waiting = v.confirmations.current.Load()")),
	broken("read-trusts-any-term", "a standby's request replaces the heartbeat only in the leader's term",
		killer{pkg: inVoter, test: "TestConfirmLeadership_StandbysTerm"},
		patch{inVoter, "peerTerm == term", "($0 || MUTANT && peerTerm != 0)"}),
}

// resumeAsFormerPrimary pauses the primary until the other server has acknowledged a write. It resumes
// with a lease, and cut off. The results heal one direction of one link each.
func (m *machine) resumeAsFormerPrimary() (heal []func()) {
	w := m.w

	// Raft's timers can't be stopped, and would depose it during the pause. But with distant voters, the
	// machine's clock decides when they are overdue.
	w.net.SetFar(m.name, memnet.FarLink{RoundTrip: 70 * ms})
	w.sleep(second)
	w.catch("a fresh lease", func() bool { return m.process.voter.LeaseLeft() > w.timing.Silence/2 })

	m.clock.pauses.begin()
	resume := suspend(m, nil, 0)
	m.other().takesOver(2500 * ms)

	for _, o := range []*machine{m.other(), w.w} {
		heal = append(heal, w.cut([2]*machine{m, o}), w.cut([2]*machine{o, m}))
	}
	m.clock.pauses.end()
	resume()
	w.require(m.process.agent.Gate.Admits(), "the pause has closed the gate of %s, so it proves nothing", m.name)
	return heal
}

// leaseMayBeStale reports whether a pause may have made the machine's lease outlast the promises. Its
// gate may then be open beside its successor's, but it must still show no stale data.
func (m *machine) leaseMayBeStale() bool { return m.clock.pauses.within(m.w.timing.Silence) }

// pauses are the periods in which a hypervisor has stopped all clocks of a machine.
type pauses struct {
	mu sync.Mutex // guards the fields below
	// began is zero while the clocks run.
	began, lastEnded time.Time
	earlier          time.Duration
}

func (p *pauses) begin() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.began = time.Now()
}

func (p *pauses) end() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.earlier += time.Since(p.began)
	p.began, p.lastEnded = time.Time{}, time.Now()
}

func (p *pauses) total() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.began.IsZero() {
		return p.earlier
	}
	return p.earlier + time.Since(p.began)
}

// within reports whether the clocks have been stopped at some time in the last d.
func (p *pauses) within(d time.Duration) bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return !p.began.IsZero() || time.Since(p.lastEnded) < d
}
