package sim

import (
	"net"
	"time"

	"kineshim/testkit/livedir"
)

// witnessCopy is a second machine with a snapshot of the witness's directory. world.mu guards it.
type witnessCopy struct {
	*machine
	booted bool
	// dialedBy has the servers whose new connections to the witness's address reach the copy.
	dialedBy map[*machine]bool
}

// snapshotWitness creates the copy, which stays off until it boots.
func (w *world) snapshotWitness() *witnessCopy {
	w.say(faultLine, "a snapshot of the witness is taken")
	m := &machine{w: w, name: "v", fsync: fastFsync}
	m.clock.began, m.clock.rate = w.began, 1

	m.change(func() {
		m.dir = m.newDir()
		w.copied = &witnessCopy{machine: m, dialedBy: map[*machine]bool{}}
	})
	err := livedir.Copy(m.dir, w.w.dir)
	w.require(err == nil, "copy the witness: %v", err)
	return w.copied
}

func (c *witnessCopy) boot() {
	c.w.say(faultLine, "the copy v boots")
	c.change(func() { c.booted = true })
	c.powerOn()
}

// redirect makes the servers' new connections to the witness reach the copy, or the original.
func (c *witnessCopy) redirect(toCopy bool, servers ...*machine) {
	for _, m := range servers {
		c.w.say(faultLine, "%s dials the copy: %v", m.name, toCopy)
		c.change(func() { c.dialedBy[m] = toCopy })
	}
}

// dial opens a connection for the machine's voter or its deathwatch.
func (m *machine) dial(address string, timeout time.Duration) (net.Conn, error) {
	w, to := m.w, m.w.named(address)
	w.locked(func() {
		if w.copied != nil && to == w.w && w.copied.dialedBy[m] {
			to = w.copied.machine
		}
	})

	c, err := w.net.Dialer(m.name)(to.name, timeout)
	if err == nil {
		w.locked(func() { w.check.connects(m, to) })
	}
	return c, err
}

func (m *machine) isVoid() bool { return m.process != nil && m.process.voter.Void() != nil }
