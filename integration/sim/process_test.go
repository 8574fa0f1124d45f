package sim

import (
	"context"
	"errors"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"kineshim/cmd/kineshim/voterstore"
	"kineshim/enroll/certs"
	"kineshim/failover"
	"kineshim/failover/control"
	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/lostwrites"
	"kineshim/internal/config"
	"kineshim/internal/disk"
	"kineshim/internal/pki"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	pb "kineshim/proto"
	"kineshim/raftwitness"
	"kineshim/raftwitness/deathwatch"
	"kineshim/raftwitness/incarnation"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/transport"
	"kineshim/status/collector"

	"github.com/hashicorp/raft"
)

var errDead = errors.New("the process is dead")

// process is one life of kineshim or raftwitness, wired as their daemons do.
type process struct {
	// health is used only by the driver.
	health collector.Collector

	m   *machine
	dir string
	log *slog.Logger
	// ctx ends when the process dies.
	ctx context.Context
	die context.CancelFunc
	// running has the voter and the agent.
	running sync.WaitGroup

	id          member.Identity
	credentials *pki.Credentials
	port        net.Listener
	listener    *transport.Listener
	voter       *raftwitness.Node
	// ledTerm is the last term in which it was the leader.
	ledTerm atomic.Uint64

	// The rest is only on data nodes. stopAgent ends the agent in an orderly way, and agentDone is
	// closed after that.
	agent     *failover.Agent
	stopAgent context.CancelFunc
	agentDone chan struct{}
	engine    *engine
	control   control.Server
	certs     *certs.Store
}

func (p *process) alive() bool { return p.ctx.Err() == nil }

// start starts the machine's process unless it is running.
func (m *machine) start() {
	w := m.w
	if !m.on || m.process != nil || m.suspended > 0 {
		return
	}
	w.say(m.name, "starts")
	p := &process{m: m, dir: m.dir}
	p.ctx, p.die = context.WithCancel(context.Background())
	p.log = slog.New(traceHandler{p})
	p.port = w.net.Listen(m.name)
	p.listener = transport.NewListener(p.port, p.log)
	if err := p.openVoter(); err != nil {
		w.say(m.name, "exits: %v", err)
		w.check.must(m.lost, "%s can't start: %v", m.name, err)
		p.die()
		p.listener.Close()
		return
	}
	if m.pg != nil {
		p.newAgent()
	}
	m.change(func() { m.process = p })
	p.running.Go(func() { _ = p.voter.Run(p.ctx) }) // fails only on a disk that was lost
	if m.pg != nil {
		p.runAgent()
	}
}

func (p *process) openVoter() (err error) {
	m, w := p.m, p.m.w
	if p.id, err = member.LoadIdentity(p.dir); err != nil {
		return err
	}
	if err := p.loadCertificates(); err != nil {
		return err
	}
	var opened atomic.Bool // the driver's own writes at the start are free
	cfg := raftwitness.Config{
		Dir: p.id.LogDir(p.dir, filepath.Join(p.dir, "raft")), Identity: p.id, Credentials: p.credentials,
		Listener: p.listener, Dial: p.dial, Clock: m.clock.boot, Log: p.log,
		OnLead: func(term uint64) {
			p.ledTerm.Store(max(p.ledTerm.Load(), term))
			w.locked(func() { w.check.elected(p, term) })
		},
		DiskFault: p.inspectDisk,
		BeforeWrite: func() error {
			if !opened.Load() {
				return nil
			}
			return p.writeRaftLog()
		},
		TuneRaft: func(c *raft.Config) {
			c.SnapshotThreshold, c.SnapshotInterval = w.snapshotAfter, second
			if m.pg != nil { // a witness keeps more, since data nodes may refuse its snapshots
				c.TrailingLogs = w.snapshotAfter / 2
			}
		},
	}
	if m.pg != nil {
		cfg.Certify = p.certs.SignMemberRequest
	}
	if m.older {
		cfg.Older = levelOneVersion
	}
	p.voter, err = raftwitness.Open(cfg)
	opened.Store(true)
	return err
}

// loadCertificates issues a new certificate for a data node that has lost its own, or whose identity
// serve --alone has replaced.
func (p *process) loadCertificates() (err error) {
	m := p.m
	if m.pg == nil {
		p.credentials, err = p.id.LoadCredentials(p.dir)
		return err
	}

	cfg := config.Node{Name: m.name, DataDir: p.dir, CertificateLifetime: certificateLifetime}
	cfg.Members = map[string]config.Member{m.name: {Postgres: net.JoinHostPort(m.name, "5432")}}
	if p.certs, err = certs.Load(cfg, p.id, p.log); err != nil {
		return err
	}
	p.credentials = p.certs.Credentials
	return nil
}

// levelOneVersion differs from this version only in the levels that it understands.
var levelOneVersion = &raftwitness.OlderVersion{
	Claims: func(c *incarnation.Claim) { c.Level = 1 },
	Decode: func(b []byte) (record.Command, error) {
		c, err := record.Decode(b)
		if err == nil && (c.Kind == record.Raise || c.Kind == record.Migrate) {
			err = record.ErrUnknownKind
		}
		return c, err
	},
}

func (w *world) certify(id pki.ID, request []byte) ([]byte, error) {
	cert, err := w.authority.SignRequest(request, id, certificateLifetime, time.Now())
	if err != nil {
		return nil, err
	}
	return cert.Raw, nil
}

func (p *process) dial(address string, timeout time.Duration) (net.Conn, error) {
	if !p.alive() {
		return nil, errDead
	}
	p.m.w.check.must(p.m.pg != nil || !p.m.w.remote, "the remote witness dials %s", address)

	c, err := p.m.dial(address, timeout)
	if err == nil && !p.alive() {
		c.Close()
		return nil, errDead
	}
	return c, err
}

// writeRaftLog charges a transaction its two fsyncs, and fails it on a full or read-only disk.
func (p *process) writeRaftLog() error {
	err := p.fsync(p.ctx, 2)
	if !p.alive() {
		return nil // to its abandoned files, so that it can shut down
	}
	return err
}

// fsync waits for the disk.
func (p *process) fsync(ctx context.Context, times time.Duration) error {
	m := p.m
	began := m.w.now()
	// A slow disk may recover before the write is done.
	for left := time.Nanosecond; left > 0; {
		m.w.locked(func() { left = began + times*m.fsync - m.w.now() })
		if !timers.Sleep(ctx, min(left, second)) {
			return ctx.Err()
		}
	}
	return p.until(ctx, func() (bool, error) { return true, m.diskFault() })
}

// inspectDisk is what a voter finds by opening its log and reading the free space.
func (p *process) inspectDisk() (err error) {
	p.m.w.locked(func() { err = p.m.diskFault() })
	return err
}

func (m *machine) diskFault() error {
	switch {
	case m.readOnly > 0:
		return syscall.EROFS
	case m.fullDisk > 0:
		return syscall.ENOSPC
	}
	return nil
}

// until calls try under world.mu whenever the process executes and its machine has changed, until it
// is done or fails. Every call into a model passes through here, which is how a process is frozen or
// killed.
func (p *process) until(ctx context.Context, try func() (done bool, err error)) error {
	w := p.m.w
	for {
		w.mu.Lock()
		done, err := false, error(nil)
		switch {
		case !p.alive():
			err = errDead
		case p.m.runs():
			done, err = try()
		}
		if done || err != nil {
			w.mu.Unlock()
			return err
		}
		changed := p.m.nextChange()
		w.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// after runs f under world.mu once the process has worked for about d.
func (p *process) after(ctx context.Context, d time.Duration, f func() error) error {
	if d > 0 && !timers.Sleep(ctx, d/2+p.m.w.random(d)) {
		return ctx.Err()
	}
	return p.until(ctx, func() (bool, error) { return true, f() })
}

// work is after without an effect.
func (p *process) work(ctx context.Context, d time.Duration) error {
	return p.after(ctx, d, func() error { return nil })
}

func (p *process) newAgent() {
	m, w := p.m, p.m.w
	lost, err := lostwrites.Open(filepath.Join(p.dir, "lost-writes"), filepath.Join(p.dir, "pgdata"))
	w.require(err == nil, "open the lost writes of %s: %v", m.name, err)
	p.engine = &engine{p: p}
	p.agent = failover.New(datanode.Config{
		Self: m.name, Other: m.other().name, Witness: w.w.name, Founder: p.id.IsFounder(), Timing: w.timing,
		ServerID: p.id.ServerID, ClusterID: p.id.ClusterID, Members: p.id.Members(), LostWrites: lost, Log: p.log,
		Store: voterstore.Store{Node: p.voter}, Postgres: server{p, m.pg}, Engine: p.engine, Copies: copies{p},
		Peer: peerLink{from: p}, Disk: diskWatch{m}, VIPs: m.vips, Now: m.clock.now,
		Heartbeat: func() { _ = p.work(p.ctx, 0) }, // blocks the agent's loop while the process is frozen
		Decided:   p.decided,
	})
	p.control = control.Server{
		Node: p.agent.Node, Restorer: p.engine, Enroller: enroller{p.id, p.certs},
		SoleMember: voterstore.SoleMember{Node: p.voter, DataDir: p.dir, RaftAddress: addressOf, Restart: func() {}},
	}
}

func (p *process) runAgent() {
	ctx, stop := context.WithCancel(p.ctx)
	p.stopAgent, p.agentDone = stop, make(chan struct{})
	p.running.Go(func() {
		defer close(p.agentDone)
		_ = p.agent.Run(ctx) // a dead process can't stop PostgreSQL
	})
	p.m.w.tasks.Go(p.engine.writeForever)
	p.m.w.tasks.Go(p.engine.readForever)
}

func (p *process) decided(in *decide.Input, plan decide.Plan) {
	w := p.m.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if !p.alive() {
		return
	}
	p.m.lastInput = in
	w.inputs.note(in, plan)
	w.check.decided(p, plan)
	w.check.must(!in.Raft.WasSplit, "%s reports a split, which the faults can't cause", p.m.name)
	if w.honest != nil {
		w.honest.decided(p.m, plan)
	}
	for _, s := range []decide.Step{plan.Postgres, plan.Sync, plan.Raft} {
		w.cue(p.m, s.Rule)
	}
}

// shutDown releases what a dead process holds, and runs its deathwatch if that has survived.
func (p *process) shutDown(announced bool) {
	w := p.m.w
	p.port.Close()
	w.tasks.Go(func() {
		p.running.Wait()
		p.listener.Close()
		os.RemoveAll(p.dir)
	})
	if announced {
		p.announceDeath()
	}
}

// announceDeath is the deathwatch.
func (p *process) announceDeath() {
	w, term := p.m.w, p.ledTerm.Load()
	if term == 0 || p.agent == nil {
		return
	}

	group := transport.NewGroup(transport.Config{
		Identity: p.id, TLS: p.credentials.Server(transport.AnyMember, transport.Protocol),
		Dial: p.credentials.DialTLS(p.m.dial, transport.AnyMember, transport.Protocol),
	})
	message := deathwatch.Message{
		First: w.w.name, Second: p.m.other().name, Log: slog.New(slog.DiscardHandler),
		Notify: func(ctx context.Context, voter string, term uint64) error {
			peer, _ := p.id.PeerByName(voter)
			return group.Depart(ctx, peer, term)
		},
	}

	w.tasks.Go(func() {
		time.Sleep(w.random(10 * ms)) // until it has become an orphan
		message.Send(term)
	})
}

// diskWatch is a datanode.Disk that notices a fault at once.
type diskWatch struct{ m *machine }

func (d diskWatch) State() (s disk.State) {
	d.m.w.locked(func() { s = d.m.diskState() })
	return s
}

func (d diskWatch) Run(ctx context.Context, changed func(disk.State)) {
	for last := d.State(); timers.Sleep(ctx, second); {
		if s := d.State(); s != last {
			changed(s)
			last = s
		}
	}
}

func (m *machine) vips() (all []*pb.VipState) {
	m.w.locked(func() { all = []*pb.VipState{{Address: "192.0.2.1", Unusable: m.vipDown > 0}} })
	return all
}
