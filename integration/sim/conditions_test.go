package sim

import (
	"time"

	"kineshim/failover/report"
	"kineshim/internal/health"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/checks/checkstest"
)

// These are the driver's questions. It asks them while all other goroutines are blocked.

func (w *world) named(name string) *machine {
	for _, m := range w.machines {
		if m.name == name {
			return m
		}
	}
	return nil
}

// record is the newest committed cluster record.
func (w *world) record() *record.Record { return w.check.rec }

func (w *world) primary() *machine { return w.named(w.record().Primary) }

// status is what shimctl status shows on the machine; nil if it would get no response.
func (m *machine) status() *pb.StatusResponse {
	if !m.runs() {
		return nil
	}
	node := m.process.agent.Node
	return report.Status(node, node.View())
}

// report is the health report of a running data node. Its conditions age from one call to the next.
func (m *machine) report() health.Report {
	st := m.status()
	m.process.health.Self = m.name
	return m.process.health.Collect(time.Now(), checks.Datastore(st, time.Now()), checkstest.Members(st))
}

// serves reports whether the machine would answer a new request.
func (m *machine) serves() bool { return m.runs() && m.process.agent.Gate.Admits() }

func (m *machine) leads() bool { return m.runs() && m.process.voter.Status().Leader }

// writes returns a condition that holds once the machine has acknowledged a write from now on.
func (m *machine) writes() func() bool {
	since := m.w.now()
	return func() bool { return m.w.check.lastWrite[m] > since }
}

// writes is the same for either node.
func (w *world) writes() func() bool {
	a, b := w.a.writes(), w.b.writes()
	return func() bool { return a() || b() }
}

func (w *world) unavailable() bool { return !w.a.serves() && !w.b.serves() }

// armed reports whether the primary says that a failover would succeed.
func (w *world) armed() bool {
	m := w.primary()
	return m != nil && w.record().Paired() && m.serves() && m.status().GetArmed()
}

func (w *world) armedUnder(m *machine) func() bool {
	return func() bool { return w.primary() == m && w.armed() }
}

func (w *world) solo() bool   { return w.record().Solo() }
func (w *world) paired() bool { return w.record().Paired() }

// newestRecord is the last one in the machine's Raft log, committed or not.
func (m *machine) newestRecord() *record.Record {
	r, err := m.process.voter.LastRecord()
	m.w.require(err == nil, "read the Raft log of %s: %v", m.name, err)
	return &r
}

// settled reports whether all three members run, are in the cluster, and have no change of the record
// in their logs that may yet be committed.
func (w *world) settled() bool {
	for _, m := range w.machines {
		if m.lost || m.process == nil || !sameState(m.newestRecord(), w.record()) ||
			m.newestRecord().Incarnation != w.record().Incarnation {
			return false
		}
	}
	return len(w.record().Voters()) == len(w.machines)
}

// expendable reports whether the cluster can do without the machine's data: the other node has
// everything, intact, and the record relies on it.
func (w *world) expendable(m *machine) bool {
	o, r := m.other(), w.record()
	return w.settled() && r.Timeline != 0 && r.InSyncHas(o.name) && w.check.has(o) && o.pg.dir.damage == intact &&
		o.pg.dir.timeline >= r.Timeline && o.pg.dir.system == r.SystemID && !m.pg.next.exists && w.check.unsaved == 0
}
