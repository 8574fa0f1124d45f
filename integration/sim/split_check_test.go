package sim

import (
	"regexp"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
)

// This file decides from the injected faults whether a copy of the witness may split the cluster: only
// if a server has met a new process of the witness while it could reach neither the other server, nor the
// original. Until then, all usual checks apply. From then on:
//
//   - If the servers have committed different events, both must report the split, and at most one serves.
//   - The printed remedy must lead to an armed cluster.
//   - Each acknowledged write is in that cluster, or its server has saved it.

const (
	// meetingTakes is how long a server may need to check a new process, once they are connected.
	meetingTakes = 3 * second
	// reportTakes is how long a server must have reached the other one to count on it, and relinkTakes
	// the same for the witness, whose link may be half-open at first.
	reportTakes, relinkTakes = 2 * second, 10 * second
	// splitShowsWithin allows for the retries of a call.
	splitShowsWithin = 20 * second
)

// splitFacts is what the checker knows about copies of the witness, and about a split.
type splitFacts struct {
	// meetings has when a server first connected with a process of the witness. known has the processes
	// with which such a meeting has been completed.
	meetings map[meeting]time.Duration
	known    map[*process]bool
	// disturbed is when two machines were last unable to talk to each other promptly.
	disturbed map[[2]*machine]time.Duration

	acknowledged, saved []entry
	// keeper is the server whose history the operator has chosen; nil before that.
	keeper *machine
}

type meeting struct {
	server  *machine
	witness *process
}

func newSplitFacts() splitFacts {
	return splitFacts{
		meetings: map[meeting]time.Duration{}, known: map[*process]bool{}, disturbed: map[[2]*machine]time.Duration{},
	}
}

func (s *splitFacts) isDiscarded(m *machine) bool { return s.keeper != nil && m != s.keeper }

// connects takes in a new connection.
func (c *checker) connects(from, to *machine) {
	server, witness := from, to
	if server.pg == nil {
		server, witness = to, from
	}

	m := meeting{server, witness.process}
	if _, met := c.split.meetings[m]; !met && witness.pg == nil && witness.process != nil {
		c.split.meetings[m] = c.w.now()
	}
}

func (c *checker) hasMet(server, witness *machine) bool {
	_, met := c.split.meetings[meeting{server, witness.process}]
	return met
}

// disturbs takes in a fault between two machines that their state doesn't show.
func (c *checker) disturbs(x, y *machine) {
	c.split.disturbed[[2]*machine{x, y}], c.split.disturbed[[2]*machine{y, x}] = c.w.now(), c.w.now()
}

// undisturbedFor is how long two machines have been able to talk to each other promptly.
func (c *checker) undisturbedFor(x, y *machine) time.Duration {
	return c.w.now() - c.split.disturbed[[2]*machine{x, y}]
}

// sampleExposure permits a split once a server is alone with a process of the witness that is new.
func (c *checker) sampleExposure() {
	w, facts := c.w, &c.split
	if !w.judgesExposure {
		return
	}

	isPrompt := func(m *machine) bool { return m.runs() && !m.lossy && m.fsync == fastFsync && m.writable() }
	for _, server := range w.machines[:2] {
		for _, other := range w.hosts() {
			if !isPrompt(server) || !isPrompt(other) || !w.connected(server, other) {
				c.disturbs(server, other)
			}
		}
	}

	for m, began := range facts.meetings {
		switch {
		case facts.known[m.witness] || !m.witness.alive():
		case min(w.now()-began, c.undisturbedFor(m.server, m.witness.m)) > meetingTakes:
			facts.known[m.witness] = true
		case w.copied != nil && w.copied.booted && !c.canCheck(m):
			c.permitSplit(m.server.name + " is alone with a new process on " + m.witness.m.name)
		}
	}
}

// canCheck reports whether the server reaches the other server, or the original of a copy.
func (c *checker) canCheck(m meeting) bool {
	w := c.w
	meetsCopy := m.witness.m != w.w
	originalIsItsWitness := c.split.known[w.w.process] && c.hasMet(m.server, w.w)
	reachesOriginal := originalIsItsWitness && c.undisturbedFor(m.server, w.w) > relinkTakes && !w.w.isVoid()

	return c.undisturbedFor(m.server, m.server.other()) > reportTakes || (meetsCopy && reachesOriginal)
}

func (c *checker) permitSplit(why string) {
	if !c.maySplit.Swap(true) {
		c.w.say(faultLine, "the cluster may split: %s", why)
	}
}

// contradicts reports whether each of two voters has committed an event that the other one lacks.
func (m *machine) contradicts(other *machine) bool {
	lacksLastOf := func(m, other *machine) bool {
		own, _ := m.process.voter.Record()
		theirs, _ := other.process.voter.Record()
		isLast := func(e record.Event) bool { return e == theirs.History[len(theirs.History)-1] }
		return len(theirs.History) > 0 && !slices.ContainsFunc(own.History, isLast)
	}
	return lacksLastOf(m, other) && lacksLastOf(other, m)
}

func (m *machine) splitCondition() health.Condition {
	return m.report().Get(healthcode.ClusterSplit, m.name)
}

func (w *world) bothReportSplit() bool {
	return w.a.splitCondition().Fails() && w.b.splitCondition().Fails()
}

// recoverFromCopy ends all faults, and is the operator until the cluster is armed.
func (w *world) recoverFromCopy() {
	w.poll = 100 * ms
	w.heal()
	w.copied.powerOn()
	w.sleep(relinkTakes)

	if w.a.contradicts(w.b) {
		w.require(w.check.maySplit.Load(), "the servers have different histories")
		w.await("both servers report the split", splitShowsWithin, w.bothReportSplit)
		w.sleep(second)
		w.require(!w.a.serves() || !w.b.serves(), "both servers serve, although they know of the split")
	}

	w.followSplitAdvice()
	w.keepOneWitness()
	w.run(30*second, func() bool { return w.armed() || w.w.isVoid() || w.copied.isVoid() })
	w.followSplitAdvice() // the remaining witness may have another history
	if !w.run(5*second, w.armed) && !w.w.lost {
		w.replaceWitness()
	}

	w.await("armed after the remedy", 2*time.Minute, func() bool { return w.armed() && !w.busy() })
	w.await("a write after the remedy", time.Minute, w.writes())
	for _, m := range w.machines[:2] {
		w.await(m.name+" has forgotten the split", 5*second, func() bool { return !m.process.voter.Status().WasSplit })
	}
	w.locked(w.check.requireAllWrites)
}

// keepOneWitness switches off the witness that the cluster doesn't use, or else the copy.
func (w *world) keepOneWitness() {
	keepsCopy := w.copied.leader() != "" || (w.w.isVoid() && w.copied.runs() && !w.copied.isVoid())
	w.copied.redirect(keepsCopy, w.a, w.b)
	if keepsCopy {
		off(w.w)
	} else {
		off(w.copied.machine)
	}
}

func (w *world) replaceWitness() {
	w.say(faultLine, "the operator replaces the witness")
	off(w.w, w.copied.machine)
	w.copied.redirect(false, w.a, w.b)
	w.w.change(func() { w.w.lost = true })
	w.replaceAll()
}

// The steps of a split's remedy. The first group is the server on which to run the command.
var (
	advisesReplace = regexp.MustCompile(`n (\w): shimctl node replace \w$`)
	advisesAlone   = regexp.MustCompile(`on (\w): shimctl serve --alone --force$`)
)

// followSplitAdvice does what the status of either server says about a split.
func (w *world) followSplitAdvice() {
	for _, m := range []*machine{w.a, w.b} {
		for _, step := range m.splitCondition().Remedy {
			replace, alone := advisesReplace.FindStringSubmatch(step), advisesAlone.FindStringSubmatch(step)
			switch {
			case replace != nil && w.named(replace[1]).serves():
				w.keep(w.named(replace[1])).replaceOtherSide()
			case alone != nil:
				w.keep(w.named(alone[1])).continueAlone()
			case strings.HasSuffix(step, "shimctl witness replace --yes"):
				w.replaceWitness()
			default:
				continue
			}
			return
		}
	}
}

// keep makes the checker follow the history of one server.
func (w *world) keep(m *machine) *machine {
	w.say(faultLine, "the operator keeps the data of %s", m.name)
	w.locked(func() {
		w.check.split.keeper = m
		w.check.rec, w.check.index = m.process.voter.Record()
	})
	return m
}

func (m *machine) replaceOtherSide() {
	m.other().change(func() { m.other().lost = true })
	m.w.replaceAll()
	m.w.await(m.other().name+" has joined", time.Minute, func() bool { return !m.other().lost })
}

func (m *machine) continueAlone() {
	w := m.w
	off(m.other(), w.w, w.copied.machine)
	w.copied.redirect(false, w.a, w.b)

	w.await(m.name+" agrees to serve alone", time.Minute, m.serveAlone)
	w.replaceAll()
	w.await("both others have joined", time.Minute, func() bool { return !m.other().lost && !w.w.lost })
}

// requireAllWrites checks that each acknowledged write is on the primary, or has been saved.
func (c *checker) requireAllWrites() {
	tips := append(slices.Clone(c.split.saved), c.w.primary().pg.dir.tip)
	for _, written := range c.split.acknowledged {
		if !slices.ContainsFunc(tips, func(tip entry) bool { return c.w.wal.holds(tip, written) }) {
			c.violate("revision %d was acknowledged, and is neither kept nor saved", c.w.wal[written].revision)
			return
		}
	}
}
