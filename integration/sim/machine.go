package sim

import (
	"slices"
	"time"
)

const (
	nodeA, nodeB, nodeW = 0, 1, 2
	nodes               = 3
	fastDisk            = 500 * time.Microsecond // what one fsync takes on average
)

var names = [nodes]string{"a", "b", "w"}

// number is the node with the name, or with the server ID; -1: none.
func number(name string) int {
	return slices.IndexFunc(names[:], func(n string) bool { return name != "" && n == name[:1] })
}

// machine is one of the three hosts.
type machine struct {
	id        int
	on        bool
	suspended bool
	// rate is how much local time passes in one unit of true time. It and epoch make the clocks of
	// different machines differ.
	rate  float64
	epoch time.Duration
	// slept is the local time spent suspended, which CLOCK_MONOTONIC does not count; sleptSince is
	// since when it is now, in true time.
	slept, sleptSince time.Duration
	diskDelay         time.Duration
	full              bool          // the disk takes no entries of Raft's log; a term and a vote still fit
	snapshotTakes     time.Duration // beside what the disk takes
	procs             []*proc
}

// boot is CLOCK_BOOTTIME of the machine, mono is CLOCK_MONOTONIC.
func (w *World) boot(m *machine) time.Duration {
	return m.epoch + time.Duration(float64(w.now)*m.rate)
}

func (w *World) mono(m *machine) time.Duration { return w.boot(m) - m.slept }

// suspend and wake are a virtual machine's pause. CLOCK_BOOTTIME goes on.
func (w *World) suspend(m *machine) {
	if m.on && !m.suspended {
		m.suspended, m.sleptSince = true, w.now
	}
}

func (w *World) wake(m *machine) {
	if !m.suspended {
		return
	}
	m.suspended = false
	m.slept += time.Duration(float64(w.now-m.sleptSince) * m.rate)
	for _, p := range m.procs {
		p.thaw()
	}
}

// End ends all processes, and with them what they do step by step.
func (w *World) End() {
	for i := range nodes {
		w.endNode(i)
	}
}

func (w *World) startNode(i int) {
	v := w.voters[i]
	if !v.m.on || v.p.up || v.unfit != "" {
		return
	}
	w.say(i, "starts")
	v.p.begin()
	v.start()
	if i != nodeW {
		w.kines[i].start()
	}
}

// endNode ends the node's processes: the kernel ends PostgreSQL with kineshim.
func (w *World) endNode(i int) {
	v := w.voters[i]
	v.p.end()
	v.state = follower
	if i != nodeW {
		w.kines[i].pg.die()
	}
}

// kill ends the node's kineshim, or the witness, at once. deathwatch: somebody is left to tell the
// others.
func (w *World) kill(id int, deathwatch bool) {
	v := w.voters[id]
	if !v.p.up {
		return
	}
	w.say(id, "is killed (deathwatch: %v)", deathwatch)
	w.endNode(id)
	if id == nodeW || !deathwatch || v.watched == 0 {
		return
	}
	server, term := v.self, v.watched
	for i, to := range []int{nodeW, 1 - id} {
		o := w.voters[to]
		for try := range 3 { // a message may come late, or twice
			w.at(w.now+time.Duration(i)*50*ms+time.Duration(try)*100*ms+w.within(20*ms), func() {
				if v.m.on && !v.m.suspended {
					w.deliver(id, o.p, 0, func() { o.depart(server, term) })
				}
			})
		}
	}
}

// powerOff is the loss of the machine: what was not on the disk is gone, nobody is told.
func (w *World) powerOff(id int) {
	m := w.mach[id]
	if !m.on {
		return
	}
	w.say(id, "loses power")
	m.on = false
	w.endNode(id)
	w.wake(m)
}

func (w *World) powerOn(id int) {
	if m := w.mach[id]; !m.on {
		w.say(id, "has power again")
		m.on = true
	}
	w.startNode(id)
}

// link is one direction between two machines.
type link struct {
	cut  int     // how many failures cut it
	loss float64 // the part of the messages that doesn't arrive in time
}

const (
	latency  = time.Millisecond // the most that a message takes that meets no trouble
	heldUpTo = 4 * time.Second  // the most that it takes if TCP has to send it again
)

func (w *World) linked(from, to int) bool { return w.links[from][to].cut == 0 }

func (w *World) both(x, y int) bool { return w.linked(x, y) && w.linked(y, x) }

// inContact: both voters run, and can reach each other.
func (w *World) inContact(x, y int) bool {
	return w.voters[x].p.runs() && w.voters[y].p.runs() && w.both(x, y)
}

func (w *World) cut(x, y int, both bool, d time.Duration) {
	w.links[x][y].cut++
	w.at(w.now+d, func() { w.links[x][y].cut-- })
	if both {
		w.cut(y, x, false, d)
	}
}

func (w *World) isolate(node int, d time.Duration) {
	w.cut(node, (node+1)%nodes, true, d)
	w.cut(node, (node+2)%nodes, true, d)
}

// deliver sends fn to the process, in the life that it has now: a connection does not outlive the
// process. extra is time that the receiver takes.
func (w *World) deliver(from int, to *proc, extra time.Duration, fn func()) {
	m := to.m
	if !m.on || !to.up {
		return
	}
	l := &w.links[from][m.id]
	d := 100*time.Microsecond + w.within(latency) + extra
	if l.cut > 0 || l.loss > 0 && w.rng.Float64() < l.loss {
		if w.rng.IntN(2) == 0 {
			return
		}
		d += w.within(heldUpTo) // sent again until then; if the link is still cut, it never arrives
	}
	w.push(event{at: w.now + d, p: to, life: to.life, from: int8(from) + 1, fn: fn})
}
