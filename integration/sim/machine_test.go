package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/disk"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/livedir"
)

const (
	// fastFsync is what an fsync takes on a healthy disk.
	fastFsync = 500 * time.Microsecond
	// certificateLifetime outlasts every history.
	certificateLifetime = 1000 * time.Hour
)

// machine is one of the three hosts. world.mu guards it.
type machine struct {
	w     *world
	name  string
	clock clock
	// dir is the member's data directory, which is real.
	dir string
	// pg is nil on the witness.
	pg *database
	// process is kineshim or raftwitness; nil if that isn't running.
	process *process

	on bool
	// suspended and frozen count the faults that pause the whole machine, and its process.
	suspended, frozen int
	fsync             time.Duration
	// lowDisk, fullDisk, readOnly and vipDown count such faults.
	lowDisk, fullDisk, readOnly, vipDown int
	// lossy: its Raft connections lose packets.
	lossy bool
	// older means that it runs levelOneVersion.
	older bool
	// lost: the member is gone, and an operator has yet to replace it. retired: it must stay off
	// until then.
	lost, retired bool
	// outgoingID is the identity with which a lost member keeps voting until it is replaced; "" if it
	// has none.
	outgoingID string
	// renewedAt is when an operator last renewed its certificate. Only the driver uses it.
	renewedAt time.Duration

	lastInput *decide.Input
	// changed is closed at the next change that a model may be waiting for.
	changed chan struct{}
}

// install creates the machines and a cluster on them.
func (w *world) install() {
	ids := votertest.Identities(w.timing.Silence, map[string]string{"a": "a", "b": "b", "w": "w"})
	if w.remote {
		votertest.MakeRemote(ids)
	}

	var err error
	w.authority, err = pki.NewAuthority(ids["a"].ClusterID, time.Now())
	w.require(err == nil, "create the CA: %v", err)
	for _, name := range votertest.Names {
		m := &machine{w: w, name: name, on: true, fsync: fastFsync, older: w.upgraded && name == "w"}
		m.clock.began, m.clock.rate = w.began, 1+(2*w.rng.Float64()-1)*w.skew
		if name != "w" {
			m.pg = &database{w: w, m: m}
		}
		w.machines = append(w.machines, m)
	}
	w.a, w.b, w.w = w.machines[0], w.machines[1], w.machines[2]
	for _, m := range w.machines {
		e, err := ids[m.name].Enrolment(w.authority, certificateLifetime)
		w.require(err == nil, "enroll %s: %v", m.name, err)
		m.enroll(e)
		m.start()
	}
}

// enroll gives the machine a new identity. As with join, a server keeps the other files in its data
// directory.
func (m *machine) enroll(e member.Enrolment) {
	old := m.dir
	m.w.locked(func() { m.dir, m.outgoingID, m.lost, m.retired = m.newDir(), "", false, false })
	if old != "" && m.pg != nil {
		err := os.Rename(old, m.dir)
		m.w.require(err == nil, "keep the files of %s: %v", m.name, err)
	}

	err := e.Save(m.dir)
	m.w.require(err == nil, "save the identity of %s: %v", m.name, err)
}

// markForReplacement makes a member lost, although it keeps running.
func (m *machine) markForReplacement() {
	listed, _ := m.w.record().Member(m.name)
	m.change(func() { m.lost, m.outgoingID = true, listed.ServerID })
}

// isVoterOf reports whether the machine can still vote under a record.
func (m *machine) isVoterOf(rec *record.Record) bool {
	listed, _ := rec.Member(m.name)
	awaitsReplacement := listed.ServerID == m.outgoingID && !m.retired
	return !m.lost || awaitsReplacement
}

func (m *machine) newDir() string { return filepath.Join(m.w.dir, fmt.Sprint(m.name, m.w.unique())) }

// other returns the other data node's machine.
func (m *machine) other() *machine {
	if m == m.w.a {
		return m.w.b
	}
	return m.w.a
}

// runs reports whether the machine's process executes.
func (m *machine) runs() bool { return m.process != nil && m.suspended == 0 && m.frozen == 0 }

// writable reports whether the disk accepts writes.
func (m *machine) writable() bool { return m.fullDisk == 0 && m.readOnly == 0 }

func (m *machine) diskState() disk.State {
	s := disk.State{Full: m.fullDisk > 0, Low: m.fullDisk > 0 || m.lowDisk > 0}
	s.InBytes, s.Roomy = disk.Scarcity{Low: s.Low, Full: s.Full}, !s.Low
	if m.readOnly > 0 {
		s.Failing = "read-only file system"
	}
	return s
}

func (m *machine) notify() {
	if m.changed != nil {
		close(m.changed)
		m.changed = nil
	}
}

// nextChange returns a channel that the next notify closes.
func (m *machine) nextChange() <-chan struct{} {
	if m.changed == nil {
		m.changed = make(chan struct{})
	}
	return m.changed
}

// change applies f and wakes everything that it may concern.
func (m *machine) change(f func()) {
	m.w.locked(func() {
		f()
		m.w.updateLinks()
	})
}

// kill ends the process at once, and PostgreSQL with it. If announced, its deathwatch survives and
// notifies the other voters.
//
// Goroutines can't be killed. So the process loses its connections and its models, the machine gets
// a copy of its files as they are now, and what is left of it shuts down unobserved.
func (m *machine) kill(announced bool) {
	p := m.process
	if p == nil {
		return
	}
	m.w.say(m.name, "is killed (deathwatch: %v)", announced)

	// Before it is told to stop, or it would flush what a killed process loses.
	m.w.locked(func() { m.dir = m.newDir() })
	err := livedir.Copy(m.dir, p.dir)
	m.w.check.must(err == nil, "copy the files of %s: %v", m.name, err)

	m.change(func() {
		m.process, m.frozen = nil, 0
		p.die()
		if m.pg != nil {
			m.pg.exit()
		}
	})
	m.w.net.Crash(m.name, !m.on)
	p.shutDown(announced)
}

// powerOff loses everything that isn't on the disk, and notifies nobody.
func (m *machine) powerOff() {
	if m.on {
		m.w.say(m.name, "loses power")
	}
	m.change(func() {
		m.on, m.suspended = false, 0
		m.clock.resume()
	})
	m.kill(false)
}

func (m *machine) powerOn() {
	m.change(func() { m.on = !m.retired })
	m.start()
}

// clock is a machine's time.
type clock struct {
	began time.Time
	// rate is how much of it passes in one unit of true time.
	rate   float64
	pauses pauses

	mu sync.Mutex // guards the fields below
	// slept is the time spent suspended until suspendedAt, which is 0 while the machine runs.
	slept, suspendedAt time.Duration
}

// boot is CLOCK_BOOTTIME, which continues during a suspension.
func (c *clock) boot() time.Duration {
	return time.Hour + time.Duration(float64(time.Since(c.began)-c.pauses.total())*c.rate)
}

// now is CLOCK_MONOTONIC, which doesn't.
func (c *clock) now() time.Time {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.suspendedAt != 0 {
		return c.began.Add(c.suspendedAt - c.slept)
	}
	return c.began.Add(c.boot() - c.slept)
}

func (c *clock) suspend() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.suspendedAt == 0 {
		c.suspendedAt = c.boot()
	}
}

func (c *clock) resume() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.suspendedAt != 0 {
		c.slept, c.suspendedAt = c.slept+c.boot()-c.suspendedAt, 0
	}
}
