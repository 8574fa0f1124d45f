package sim

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"sort"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

const ms = time.Millisecond

// Options make a world.
type Options struct {
	Seed   uint64
	Mutant string        // the rule to break; "": none
	Timing decide.Timing // zero: by the seed
	Skew   float64       // by how much clock rates may differ from true time
	Trace  bool          // keep a line for each event
	Moves  bool          // members look for databases that a move has left
}

// World is a cluster of two data nodes and a witness with all that it stands on.
type World struct {
	opt    Options
	rng    *rand.Rand
	now    time.Duration // true time since the beginning
	queue  []event       // the next one last
	links  [nodes][nodes]link
	mach   [nodes]*machine
	voters [nodes]*voter
	kines  [2]*kine
	wal    []walEntry
	nonce  int
	trace  []string
	check  checker
	traps  []*Fault // failures that wait for something to happen
	bad    string   // the first violation
	// promise is how long Raft's voters vote for nobody else: timing.Silence.
	timing      decide.Timing
	promise     time.Duration
	clientEvery time.Duration // a client's pause between two requests, about
	forceable   bool          // an operator may force promotions, which may lose writes
	// threshold and trailing say when Raft takes snapshots and what it keeps of the log, maxAppend
	// how many entries go with a request.
	threshold, trailing, maxAppend uint64
}

var members = []record.Member{
	{Name: "a", ServerID: "a-1", Role: record.Data},
	{Name: "b", ServerID: "b-1", Role: record.Data},
	{Name: "w", ServerID: "w-1", Role: record.Witness},
}

// New makes a world whose machines are switched on and whose processes start at once. End ends it.
func New(opt Options) *World {
	w := &World{opt: opt, rng: rand.New(rand.NewPCG(opt.Seed, 1)), wal: make([]walEntry, 1, 4096), timing: opt.Timing}
	if w.timing == (decide.Timing{}) {
		p := pick(w.rng, 300*ms, 500*ms, 500*ms, time.Second)
		w.timing = decide.Timing{Silence: p, ReplicationStall: 2 * p, WitnessLostAfter: 10 * time.Second,
			RestartWait: 5 * time.Second}
	}
	w.promise = w.timing.Silence
	w.clientEvery = pick(w.rng, 40*ms, 150*ms, 150*ms)
	w.threshold = pick[uint64](w.rng, 4, 8, 16)
	w.trailing, w.maxAppend = w.threshold/2, pick[uint64](w.rng, 1, 2, 64)
	w.check.init(w)
	for i := range nodes {
		rate, epoch := 1+(2*w.rng.Float64()-1)*opt.Skew, time.Hour+w.within(time.Hour)
		w.mach[i] = &machine{id: i, on: true, rate: rate, epoch: epoch, diskDelay: fastDisk}
		w.voters[i] = newVoter(w, w.mach[i])
		if i != nodeW {
			w.kines[i] = newKine(w, w.voters[i])
		}
	}
	for i := range nodes {
		w.startNode(i)
	}
	return w
}

// within is a random duration below d, pick one of several values.
func (w *World) within(d time.Duration) time.Duration { return upTo(w.rng, d) }

func upTo(r *rand.Rand, d time.Duration) time.Duration {
	if d <= 0 {
		return 0
	}
	return time.Duration(r.Int64N(int64(d)))
}

func pick[T any](r *rand.Rand, of ...T) T { return of[r.IntN(len(of))] }

// unique is a name that nothing else has.
func (w *World) unique(what string) string {
	w.nonce++
	return fmt.Sprint(what, "-", w.nonce)
}

func (w *World) mutant(name string) bool { return w.opt.Mutant == name }

// say notes one line: time, node, what. node -1: it is the world's.
func (w *World) say(node int, format string, args ...any) {
	if !w.opt.Trace {
		return
	}
	who := "-"
	if node >= 0 {
		who = names[node]
	}
	w.trace = append(w.trace, fmt.Sprintf("%10.4fs  %s  ", w.now.Seconds(), who)+fmt.Sprintf(format, args...))
}

func (w *World) violate(format string, args ...any) {
	if w.bad == "" {
		w.bad = fmt.Sprintf(format, args...)
		w.say(-1, "VIOLATION: %s", w.bad)
	}
}

func (w *World) must(holds bool, format string, args ...any) {
	if !holds {
		w.violate(format, args...)
	}
}

// event is something that happens at a moment of true time, in a process or, with p nil, to the
// world.
type event struct {
	at   time.Duration
	p    *proc
	life int
	// from is 1 + the node from whose network the event arrives; 0: it is local.
	from int8
	fn   func()
}

// push schedules an event, after all others of the same moment.
func (w *World) push(e event) {
	i := sort.Search(len(w.queue), func(i int) bool { return w.queue[i].at <= e.at })
	w.queue = slices.Insert(w.queue, i, e)
}

// at schedules what happens to the world.
func (w *World) at(t time.Duration, fn func()) { w.push(event{at: max(t, w.now), fn: fn}) }

func (w *World) step() {
	last := len(w.queue) - 1
	e := w.queue[last]
	w.queue[last] = event{}
	w.queue = w.queue[:last]
	w.now = max(w.now, e.at)
	w.check.Steps++
	if p := e.p; p != nil {
		switch {
		case !p.up || p.life != e.life || !p.m.on:
			return
		case e.from != 0 && !w.linked(int(e.from)-1, p.m.id):
			return
		case !p.runs():
			e.from = 0 // it has arrived
			p.backlog = append(p.backlog, e)
			return
		}
	}
	e.fn()
	w.check.after()
}

// Run goes on for d, or until the condition holds, and reports whether it does.
func (w *World) Run(d time.Duration, until func() bool) bool {
	end := w.now + d
	for w.bad == "" && len(w.queue) > 0 && w.queue[len(w.queue)-1].at <= end {
		if until != nil && until() {
			return true
		}
		w.step()
	}
	if w.bad == "" {
		w.now = max(w.now, end)
	}
	return w.bad == "" && (until == nil || until())
}
