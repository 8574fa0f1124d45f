package workloads

import (
	"time"

	core "k8s.io/api/core/v1"
	"k8s.io/apimachinery/pkg/types"
)

// bootTime is how long a machine stays silent after it was switched on.
const bootTime = 20 * time.Second

// machine is the true state of a server.
type machine struct {
	w             *world
	name, address string
	machineFaults
	evidence

	off      bool
	bootedAt time.Time
	runDir   string
	// process is nil while kineshim isn't running.
	process *process
	node    *core.Node
	// containers are the pods that really run, whatever the API says.
	containers map[types.UID]*app
	// heartbeat is when the kubelet last reached the API, and statusPhase shifts its updates of pods.
	heartbeat   time.Time
	statusPhase time.Duration
	// withoutAPIAt is the last tick at which it had no API server.
	withoutAPIAt time.Time
	// reconciledAt is when its API server last renewed its key, and registeredUntil when that expires.
	reconciledAt, registeredUntil time.Time
	// offCommands counts what its power switch has received, and watchResets the resets of connections to it.
	offCommands, watchResets int
}

func newMachine(w *world, name, address string) *machine {
	return &machine{w: w, name: name, address: address, runDir: w.t.TempDir(), containers: map[types.UID]*app{}}
}

func (m *machine) other() *machine {
	if m == m.w.node1 {
		return m.w.node2
	}
	return m.w.node1
}

func (m *machine) booted() bool         { return !m.off && !time.Now().Before(m.bootedAt) }
func (m *machine) frozen() bool         { return time.Now().Before(m.frozenUntil) }
func (m *machine) plugged() bool        { return !m.unplugged && !time.Now().Before(m.unpluggedUntil) }
func (m *machine) online() bool         { return m.booted() && m.plugged() && !m.frozen() }
func (m *machine) reachesWitness() bool { return m.online() && !m.w.witnessDown }
func (m *machine) reachesPeer() bool    { return m.online() && m.other().online() && !m.w.peerLinkCut }
func (m *machine) hearsPeer() bool      { return m.reachesPeer() && m.other().process != nil }
func (m *machine) hasQuorum() bool      { return m.process != nil && (m.reachesWitness() || m.hearsPeer()) }
func (m *machine) serves() bool         { return m == m.w.primary && m.hasQuorum() }
func (m *machine) hasLeaderLease() bool { return m.serves() && !m.w.leaseExpired }
func (m *machine) hasAPI() bool         { return m.hasDatastore() && !m.k3sDown }

func (m *machine) hasDatastore() bool {
	return m.serves() || m.process != nil && m.reachesPeer() && m.other().serves()
}

func (m *machine) powerOff() {
	if m.off {
		return
	}
	m.w.logf("%s loses power", m.name)
	m.kill()
	m.off = true
	m.runDir = m.w.t.TempDir()
	clear(m.containers)
}

func (m *machine) powerOn() {
	if !m.off {
		return
	}
	m.w.logf("%s is switched on", m.name)
	m.off = false
	m.bootedAt = time.Now().Add(bootTime)
}

// supervise plays systemd.
func (m *machine) supervise() {
	if m.kineshimStopped {
		m.kill()
	} else if m.process == nil && m.booted() && !m.frozen() {
		m.start()
	}
}

// runs counts the app's containers.
func (m *machine) runs(a *app) (n int) {
	for _, running := range m.containers {
		if running == a {
			n++
		}
	}
	return n
}
