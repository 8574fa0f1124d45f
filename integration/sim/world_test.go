package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/memnet"
)

const (
	ms, second = time.Millisecond, time.Second
	// forever is the duration of a fault that a scenario ends itself.
	forever = 24 * time.Hour
)

// defaultTiming is that of an empty configuration file.
var defaultTiming = decide.Timing{
	Silence: 500 * ms, ReplicationStall: second, WitnessLostAfter: 10 * second, RestartWait: 20 * second,
}

// options describe a world.
type options struct {
	seed   uint64
	timing decide.Timing
	// skew is how much the rate of a machine's clock may differ from true time.
	skew float64
	// snapshotAfter is the number of Raft entries after which a voter takes a snapshot.
	snapshotAfter uint64
	// clientEvery is a client's average pause between two requests.
	clientEvery time.Duration
	// catchUpTakes is how long a standby receives nothing new after it has connected, as on a slow
	// link: streaming resumes at the beginning of a WAL segment.
	catchUpTakes time.Duration
	// upgraded means that the record is at level 1, as 0.1.0 and 0.2.0 have stored it. For that, the
	// witness runs levelOneVersion until the cluster is first armed.
	upgraded bool
	// remote: the witness is outside the site, and must never dial.
	remote bool
	// small: a clone transfers less than a rewind.
	small bool
	// judgesExposure makes the checker decide whether a copy of the witness may split the cluster.
	judgesExposure bool
	// whileNew, if set, runs before the cluster is first armed.
	whileNew func(*world)
}

// world is two data nodes and a witness, with their machines and network.
//
// The test's goroutine is the driver: it injects faults while all other goroutines are blocked. The
// agents and voters call the models from their own goroutines.
type world struct {
	options
	t         *testing.T
	dir       string
	began     time.Time
	net       *memnet.Network
	authority *pki.Authority
	a, b, w   *machine
	machines  []*machine
	// copied is nil unless the witness has been copied. mu guards it.
	copied *witnessCopy
	trace  trace
	// tasks has every goroutine of the models.
	tasks sync.WaitGroup
	// wake interrupts the driver's sleep, and poll limits that sleep.
	wake chan struct{}
	poll time.Duration

	// mu guards the fields below, and all machines. The agent calls the models under its own lock, so
	// nothing that takes that lock may be called under mu.
	mu     sync.Mutex
	rng    *rand.Rand
	events []event // the next one first
	traps  []trap
	cuts   map[[2]*machine]int
	wal    wal
	serial int
	check  checker
	inputs *coverage
	// honest is nil if disks may lose or damage data.
	honest *honestChecker
	// idle is true while clients send no requests.
	idle bool
	// replacing: an operator is replacing a member, which starts after replaceTakes.
	replacing    bool
	replaceTakes time.Duration
	// abandoned is the last member, until an operator has made it serve alone.
	abandoned *machine
	// failovers and recoveries count the liveness checks that applied.
	failovers, recoveries int
}

// event is something that the driver does at a time.
type event struct {
	at time.Duration
	do func()
}

// simulate runs a new cluster in a bubble, and fails the test with an explanation if a check fails.
func simulate(t *testing.T, o options, inputs *coverage, run func(*world)) {
	dir := votertest.MemoryDir(t)
	synctest.Test(t, func(t *testing.T) {
		w := &world{
			options: o, t: t, dir: dir, began: time.Now(), net: memnet.New(o.seed), wake: make(chan struct{}, 1),
			poll: 10 * ms, rng: rand.New(rand.NewPCG(o.seed, 1)), cuts: map[[2]*machine]int{}, wal: wal{{}},
			inputs: inputs,
		}
		w.check = newChecker(w)
		defer w.shutDown()
		w.install()
		w.locked(func() { w.a.pg.isSmall, w.b.pg.isSmall = o.small, o.small })
		if o.whileNew != nil {
			o.whileNew(w)
		}
		w.await("a new cluster is armed", 30*second, w.armedUnder(w.a))
		level := uint32(record.NewestLevel)
		if w.upgraded {
			level = 1
			w.w.installRelease(false)
			w.sleep(5 * second)
			w.await("the upgraded cluster is armed", 30*second, w.armedUnder(w.a))
		}
		w.require(w.record().Level() == level, "the cluster starts at level %d, not %d", w.record().Level(), level)
		run(w)
	})
}

// shutDown ends all goroutines, as a bubble requires, and reports a violation.
func (w *world) shutDown() {
	if bad := w.check.violation(); bad != "" {
		w.t.Errorf("VIOLATION: %s\n%s", bad, w.explain())
	}
	for _, m := range w.hosts() {
		m.powerOff()
	}
	w.tasks.Wait()
	time.Sleep(time.Minute) // for the timeouts of Raft's last requests
}

func (w *world) now() time.Duration { return time.Since(w.began) }

// locked runs f under w.mu.
func (w *world) locked(f func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	f()
}

// after runs f under w.mu when d has passed.
func (w *world) after(d time.Duration, f func()) { time.AfterFunc(d, func() { w.locked(f) }) }

// upTo returns a random duration below d.
func upTo(r *rand.Rand, d time.Duration) time.Duration {
	return time.Duration(r.Int64N(max(1, int64(d))))
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// about returns a random duration near d. w.mu is held.
func (w *world) about(d time.Duration) time.Duration { return d/2 + upTo(w.rng, d) }

// random is upTo for callers without w.mu.
func (w *world) random(d time.Duration) (r time.Duration) {
	w.locked(func() { r = upTo(w.rng, d) })
	return r
}

// unique returns a number that nothing else has. w.mu is held.
func (w *world) unique() int {
	w.serial++
	return w.serial
}

// schedule has the driver do something after d.
func (w *world) schedule(d time.Duration, do func()) { w.locked(func() { w.enqueue(d, do) }) }

// enqueue is schedule with w.mu held.
func (w *world) enqueue(d time.Duration, do func()) {
	e := event{w.now() + d, do}
	i := sort.Search(len(w.events), func(i int) bool { return w.events[i].at > e.at })
	w.events = slices.Insert(w.events, i, e)
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// due removes and returns the next event if it is due; otherwise how long the driver may sleep.
func (w *world) due() (do func(), sleep time.Duration) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(w.events) == 0 {
		return nil, w.poll
	}
	next := w.events[0]
	if wait := next.at - w.now(); wait > 0 {
		return nil, min(wait, w.poll)
	}
	w.events = w.events[1:]
	return next.do, 0
}

// run lets time pass for d, or until the condition holds, and reports whether it does. It ends the
// test at the first violation.
func (w *world) run(d time.Duration, until func() bool) bool {
	end, timer := w.now()+d, time.NewTimer(0)
	defer timer.Stop()
	for {
		synctest.Wait()
		w.locked(w.check.sample)
		if w.honest != nil {
			w.honest.sample()
		}
		if w.check.violation() != "" {
			w.t.FailNow()
		}
		do, sleep := w.due()
		switch {
		case do != nil:
			do()
			continue
		case until != nil && until():
			return true
		case w.now() >= end:
			return false
		}
		timer.Reset(min(sleep, end-w.now()))
		select {
		case <-timer.C:
		case <-w.wake:
		}
	}
}

// sleep lets time pass.
func (w *world) sleep(d time.Duration) { w.run(d, nil) }

// require ends the test with a violation unless ok.
func (w *world) require(ok bool, format string, args ...any) {
	if !ok {
		w.check.violate(format, args...)
		w.t.FailNow()
	}
}

// await requires that a condition comes true in time.
func (w *world) await(what string, within time.Duration, is func() bool) {
	w.require(w.run(within, is), "not within %v: %s", within, what)
}

// catch is await for a condition that lasts only a moment.
func (w *world) catch(what string, is func() bool) {
	defer func(poll time.Duration) { w.poll = poll }(w.poll)
	w.poll = ms / 4
	w.await(what, time.Minute, is)
}

// stays requires that a condition holds for d.
func (w *world) stays(what string, d time.Duration, is func() bool) {
	began := w.now()
	ended := w.run(d, func() bool { return !is() })
	w.require(!ended, "only for %v of %v: %s", w.now()-began, d, what)
}

// say adds a line to the trace.
func (w *world) say(who, format string, args ...any) {
	w.trace.add(traceLine{at: w.now(), who: who, text: fmt.Sprintf(format, args...)})
}

// setCut cuts one direction of a link, or ends one such cut.
func (w *world) setCut(from, to *machine, cut bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if link := [2]*machine{from, to}; cut {
		w.cuts[link]++
	} else {
		w.cuts[link] = max(0, w.cuts[link]-1)
	}
	w.updateLinks()
}

// linked reports whether packets get from one machine to another. w.mu is held.
func (w *world) linked(from, to *machine) bool {
	return w.cuts[[2]*machine{from, to}] == 0 && from.on && to.on && from.suspended == 0 && to.suspended == 0
}

func (w *world) connected(x, y *machine) bool { return w.linked(x, y) && w.linked(y, x) }

// hosts returns the members' machines, and that of the witness's copy if there is one.
func (w *world) hosts() []*machine {
	if w.copied == nil {
		return w.machines
	}
	return []*machine{w.a, w.b, w.w, w.copied.machine}
}

// updateLinks passes any change of cuts, machines or processes on to the voters' network, and wakes
// whoever waits in a model. A stopped process neither sends nor receives. w.mu is held.
func (w *world) updateLinks() {
	for _, from := range w.hosts() {
		for _, to := range w.hosts() {
			if from != to {
				w.net.SetCut(from.name, to.name, !w.linked(from, to) || from.frozen > 0 || to.frozen > 0)
			}
		}
		from.notify()
	}
}
