package workloads

import (
	"context"
	"errors"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"sync/atomic"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"k8s.io/client-go/rest"

	"kineshim/internal/config"
	"kineshim/internal/timers"
	"kineshim/k3s/k3sdata"
	"kineshim/workloads/fence"
	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
)

// process is one run of kineshim. It connects a Manager to the world.
type process struct {
	*machine
	shown
	manager   *Manager
	startedAt time.Time
	// failedAt is when a request to the API server last failed.
	failedAt atomic.Pointer[time.Time]
	// ctx is done once it was killed. Its goroutines then have no more effects.
	ctx    context.Context
	cancel context.CancelFunc
}

func (m *machine) start() {
	w := m.w
	p := &process{machine: m, startedAt: time.Now()}
	p.ctx, p.cancel = context.WithCancel(context.Background())
	settings := config.Workloads{MoveAfter: moveAfter, HoldOff: holdOff, DrainTimeout: time.Minute,
		Fence: map[string]config.Fence{"node1": {Command: []string{"node1"}}, "node2": {Command: []string{"node2"}}}}
	p.manager = New(Config{
		Catalog:     p.w.loadCatalog,
		Self:        m.name,
		Other:       m.other().name,
		BootID:      m.bootedAt.Format("150405"),
		RunDir:      m.runDir,
		Settings:    func() config.Workloads { return settings },
		Standing:    func() Standing { return locked(p, p.standing) },
		Ping:        p.ping,
		WitnessPing: p.witnessPing,
		Armed:       func() bool { return locked(p, p.armed) },
		TakeOver:    p.takeOver,
		Addresses:   func() ([]string, error) { return []string{m.address}, nil },
		Datastore:   fakeDatastore{p: p},
		Log:         slog.New(slog.DiscardHandler),

		K3sIsStarting: func(context.Context) bool { return locked(p, func() bool { return m.unitActivating }) },
	})
	p.manager.sys = system{
		client: func(id identity.Identity) (*kube.Client, error) {
			return kube.New(&rest.Config{Host: id.Server, Transport: fakeAPI{p}})
		},
		powerSwitch:  func(cfg config.Fence) fence.Power { return fakeSwitch{p, w.machine(cfg.Command[0])} },
		hostname:     func() (string, error) { return m.name, nil },
		resetWatches: p.resetWatches,
	}
	m.process = p
	w.logf("%s: kineshim starts", m.name)
	w.running.Go(func() { p.manager.Run(p.ctx) })
}

// kill is SIGKILL. The runtime directory moves, so that the goroutines can't clean it up as they return.
func (m *machine) kill() {
	if m.process == nil {
		return
	}
	m.w.logf("%s: kineshim is killed", m.name)
	moved := filepath.Join(m.w.t.TempDir(), "run")
	if err := os.Rename(m.runDir, moved); err != nil {
		m.w.t.Error(err)
	}
	m.runDir = moved
	m.process.cancel()
	m.process = nil
}

// stampCutFile gives a new file the virtual time, since the kernel uses the real one, which is decades later.
func (m *machine) stampCutFile() {
	path := filepath.Join(m.runDir, unfinishedCutFile)
	if info, err := os.Stat(path); err == nil && info.ModTime().After(time.Now()) {
		_ = os.Chtimes(path, time.Now(), time.Now()) // the manager may have just removed it
	}
}

func (p *process) standing() Standing {
	s := Standing{Primary: p.serves(), Majority: p.hasLeaderLease(), Paused: p.w.paused, AddressOn: p.w.primary.name}
	catchingUp := p.w.peerLag > 0 && time.Since(p.cutUntil) < p.w.peerLag
	if p.hearsPeer() && !catchingUp {
		s.PeerHeard = time.Now()
	}
	return s
}

func (p *process) armed() bool { return p.hearsPeer() && p.reachesWitness() }

func (p *process) ping() (heard, silent bool) {
	return p.test(p.reachesPeer)
}

func (p *process) test(answers func() bool) (heard, silent bool) {
	if locked(p, answers) {
		return true, false
	}
	if timeout := locked(p, func() time.Duration { return p.w.pingTimeout }); timeout > 0 {
		timers.Sleep(p.ctx, timeout)
	}
	return false, true
}

func (p *process) witnessPing() (heard, silent bool) {
	if !locked(p, p.reachesWitness) {
		return false, false
	}
	return p.test(p.other().online)
}

func (p *process) takeOver(context.Context, string) error {
	return p.effect("asks for a switchover", func() error {
		p.w.checkTakeOver(p.machine)
		p.w.takeOvers = append(p.w.takeOvers, time.Now())
		p.w.primary = p.machine
		return nil
	})
}

func (p *process) resetWatches(_ context.Context, server netip.AddrPort) (int, error) {
	p.w.mu.Lock()
	defer p.w.mu.Unlock()
	for _, m := range p.w.machines() {
		if m.address == server.Addr().String() && p.ctx.Err() == nil {
			p.w.checkSilent(m, "reset of its watches")
			m.watchResets++
		}
	}
	return 0, nil
}

var errNoDatastore = errors.New("the datastore is unavailable")

// fakeDatastore has the identity, and the API servers' keys.
type fakeDatastore struct {
	etcdserverpb.KVClient
	p *process
}

func (d fakeDatastore) Range(_ context.Context, q *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if !locked(d.p, d.p.hasDatastore) {
		return nil, errNoDatastore
	}
	r := &etcdserverpb.RangeResponse{}
	if string(q.Key) == identity.Key {
		r.Kvs = []*mvccpb.KeyValue{{Key: q.Key, Value: []byte(`{"server": "http://api.invalid", "token": "test"}`)}}
	}
	for _, m := range d.p.w.machines() {
		key := k3sdata.APIServerKey(m.address)
		matches := string(q.Key) == key || string(q.Key) == k3sdata.APIServerKey("")
		if matches && locked(d.p, m.registered) {
			r.Kvs = append(r.Kvs, &mvccpb.KeyValue{Key: []byte(key)})
		}
	}
	return r, nil
}

// Txn can only delete an API server's key.
func (d fakeDatastore) Txn(ctx context.Context, q *etcdserverpb.TxnRequest,
	_ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	key := string(q.Success[0].GetRequestDeleteRange().GetKey())

	err := d.p.effectWithin(ctx, "deletes the key "+key, func() error {
		if !d.p.hasDatastore() {
			return errNoDatastore
		}

		other := d.p.other()
		if key != k3sdata.APIServerKey(other.address) {
			d.p.w.t.Errorf("%s changes the key %q", d.p.name, q.Compare[0].Key)
		}
		d.p.w.checkSilent(other, "removal of its API server")
		other.registeredUntil = time.Time{}
		return nil
	})
	return &etcdserverpb.TxnResponse{Succeeded: err == nil}, err
}
