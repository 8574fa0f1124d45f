package sim

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"kineshim/failover/control"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/raftwitness/member"
)

// These are an operator's commands, through the real control API.

const (
	commandTimeout = 90 * second
	// retryCommand is the pause before an operator tries again.
	retryCommand = 300 * ms
)

// command runs f against the machine's process in the background. Until it succeeds, it is repeated
// for d.
func (m *machine) command(d time.Duration, f func(context.Context, *process) (done bool)) {
	w, began := m.w, m.w.now()
	retry := func() {
		if left := d - (w.now() - began) - retryCommand; left > 0 {
			w.schedule(retryCommand, func() { m.command(left, f) })
		}
	}
	if !m.runs() || m.lost {
		retry()
		return
	}
	p := m.process
	w.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(p.ctx, commandTimeout)
		defer cancel()
		if !f(ctx, p) {
			retry()
		}
	})
}

// promote asks for a switchover to the machine.
func (m *machine) promote() {
	m.command(0, func(ctx context.Context, p *process) bool {
		r, err := p.control.Promote(ctx, &pb.PromoteRequest{Node: m.name})
		m.w.say(m.name, "promote: %v %v", r, err)
		return true
	})
}

// force promotes the machine whatever that loses, if shimctl allows it within d.
func (m *machine) force(d time.Duration) {
	m.command(d, func(ctx context.Context, p *process) bool {
		preview, err := p.control.PreviewForce(ctx, &pb.PreviewForceRequest{Node: m.name})
		if err != nil || !preview.Possible {
			return false
		}
		m.w.locked(func() { m.w.check.mayForce = true })
		r, _ := p.control.Promote(ctx, &pb.PromoteRequest{Node: m.name, Force: true, Confirm: preview.Confirm})
		return r.GetDone()
	})
}

func (m *machine) setPaused(paused bool, d time.Duration) {
	m.command(d, func(ctx context.Context, p *process) bool {
		_, err := p.control.SetPaused(ctx, &pb.SetPausedRequest{Paused: paused})
		return err == nil
	})
}

// raiseLevel is shimctl upgrade-finish.
func (m *machine) raiseLevel(d time.Duration) {
	m.command(d, func(ctx context.Context, p *process) bool {
		for level := uint32(2); level <= record.NewestLevel; level++ {
			if r, _ := p.control.RaiseLevel(ctx, &pb.RaiseLevelRequest{Level: level}); !r.GetDone() {
				return false
			}
		}
		return true
	})
}

// upgradePostgres has the machine take over with a new database.
func (m *machine) upgradePostgres(d time.Duration) {
	m.command(d, func(ctx context.Context, p *process) bool {
		before, _ := p.voter.Record()
		progress := &stream[struct{}, pb.UpgradePostgresResponse]{ctx: ctx}
		err := p.control.UpgradePostgres(&pb.UpgradePostgresRequest{To: major}, progress)
		after, _ := p.voter.Record()
		return err != nil || after.SystemID != before.SystemID || before.Primary == m.name
	})
}

func (m *machine) restoreSnapshot() {
	m.command(0, func(ctx context.Context, p *process) bool {
		upload := make(chan *pb.RestoreRequest, 1)
		upload <- &pb.RestoreRequest{Replace: true, Data: []byte("snapshot")}
		close(upload)
		return p.control.Restore(&stream[pb.RestoreRequest, pb.RestoreResponse]{ctx: ctx, in: upload}) == nil
	})
}

// renewCertificate replaces the member's key and certificate.
func (m *machine) renewCertificate() {
	if m.w.now() < m.renewedAt+2*second { // expiry times have whole seconds, and must increase
		return
	}
	m.renewedAt = m.w.now()
	m.command(0, func(_ context.Context, p *process) bool {
		err := p.credentials.Renew(func(request []byte) ([]byte, error) { return m.w.certify(p.credentials.ID(), request) })
		m.w.check.must(err == nil || !p.alive(), "%s can't renew its certificate: %v", m.name, err)
		return true
	})
}

// stop is systemctl stop, and a start after d.
func (m *machine) stop(d time.Duration) {
	m.command(0, func(ctx context.Context, p *process) bool {
		leave, cancel := context.WithTimeout(ctx, control.LeaveTimeout)
		defer cancel()
		p.agent.Leave(leave, m.name+" was stopped", func(context.Context) {})
		p.stopAgent()
		<-p.agentDone
		m.w.schedule(0, func() {
			if m.process == p {
				m.kill(true)
				m.w.schedule(d, m.start)
			}
		})
		return true
	})
}

// installRelease restarts the member with levelOneVersion, or with this version.
func (m *machine) installRelease(older bool) {
	if running := m.process != nil; m.older != older {
		m.kill(false)
		if m.change(func() { m.older = older }); running {
			m.start()
		}
	}
}

// replaceLost makes one attempt to give a lost member a new identity, the witness first. It reports
// whether none is left.
func (w *world) replaceLost() (done bool) {
	i := slices.IndexFunc([]*machine{w.w, w.a, w.b}, func(m *machine) bool { return m.lost })
	if i < 0 || w.replacing {
		return i < 0
	}
	if primary := w.primary(); primary.lost { // it has taken over since the operator decided to replace it
		if w.abandoned == nil && w.armed() {
			primary.other().promote()
		}
		return false
	}
	lost := []*machine{w.w, w.a, w.b}[i]
	w.primary().command(0, func(ctx context.Context, p *process) bool {
		w.locked(func() { w.replacing = true })
		defer w.locked(func() { w.replacing = false })
		r, err := p.control.Replace(ctx, &pb.ReplaceRequest{Node: lost.name, Alive: true})
		var e member.Enrolment
		if err != nil || !r.Done || json.Unmarshal(r.Enrolment, &e) != nil || !p.alive() {
			return false
		}
		time.Sleep(w.replaceTakes) // meanwhile the old member may learn that it is out
		w.schedule(0, func() {
			if now, _ := w.record().Member(lost.name); now.ServerID != e.Identity.ServerID {
				return
			}
			w.say(lost.name, "is enrolled as %s", e.Identity.ServerID)
			lost.kill(false)
			lost.enroll(e)
			lost.installRelease(false)
			lost.powerOn()
		})
		return true
	})
	return false
}

// replaceAll repeats replaceLost until the cluster has three members again.
func (w *world) replaceAll() {
	if !w.replaceLost() {
		w.schedule(retryCommand, w.replaceAll)
	}
}

// serveAlone gives up both other members, as shimctl serve --alone --force does once they are off.
// It reports whether the node has agreed.
func (m *machine) serveAlone() bool {
	w, p := m.w, m.process
	if !m.runs() {
		return false
	}
	preview, err := p.control.PreviewAlone(p.ctx, &pb.PreviewAloneRequest{})
	if err != nil || !preview.Possible {
		return false
	}
	r, err := p.control.ServeAlone(p.ctx, &pb.ServeAloneRequest{Confirm: preview.Confirm, Force: true})
	if err != nil || !r.Done {
		return false
	}
	m.kill(false)
	for _, o := range w.machines {
		o.change(func() { o.lost, o.retired = o != m, o != m })
	}
	m.start()
	w.require(m.process != nil, "%s doesn't start", m.name)
	// In a paired cluster, Safe only means that this node has seen the others give no sign of life.
	w.locked(func() { w.check.alone(m, m.newestRecord(), preview.Safe && len(preview.InSync) == 1) })
	return true
}
