package restarts

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
)

// world runs both servers' jobs in virtual time, and checks each action against the true state. Time
// begins on Saturday, 2000-01-01, at 00:00 UTC.
type world struct {
	t       *testing.T
	servers [2]*machine
	primary int
	// problem, if not nil, makes the cluster unhealthy.
	problem *health.Condition

	// applications is nil if moving pods isn't enabled. With apiError, Kubernetes doesn't answer.
	applications []*application
	apiError     error
	movesBackIn  time.Duration
	// judged counts the actions that had to wait for the other server's pods.
	judged int

	keys map[string]*mvccpb.KeyValue
	// history has each value of the request's key.
	history  [][]byte
	revision int64

	// interfere is called around each of a job's effects. It may let time pass, fail the call, or
	// panic with killed.
	interfere func(*machine) error
	// actions has a line for each action, and acted each pair of server and request.
	actions []string
	acted   map[string]bool
}

type killed struct{}

var errLocked = errors.New("updater blocks a reboot")

// machine is a server. It implements Server and, as seen from there, the datastore.
type machine struct {
	etcdserverpb.KVClient
	*world
	name           string
	instance, boot int
	// It is down from stopsAt until returnsAt. Before stopsAt, nothing shows that an action is pending.
	pending            Action
	stopsAt, returnsAt time.Time
	delay, downtime    time.Duration

	// isOff is true while it is down for a reboot. owed has the pods that must return from the one for owedTo.
	isOff    bool
	bootedAt time.Time
	owed     map[*pod]bool
	owedTo   string
	// readyWhenAsked is what it would have owed at its last health check. A job may stall after that.
	readyWhenAsked map[*pod]bool

	// It refuses reboots until both of these, but only the lock can be seen beforehand.
	lockedUntil, refusesUntil time.Time
	hasRefused                bool

	busy, unstartable, refusal error
	work                       Work
	// incurable means that work stays due.
	incurable bool

	job      *Job
	stepping bool
	nextStep time.Time
	// lastRead is the ID of the request that the job has read last.
	lastRead string
	report   map[health.Code]health.Condition
}

func simulate(t *testing.T, run func(*world)) {
	dir := t.TempDir()
	synctest.Test(t, func(t *testing.T) {
		w := &world{t: t, keys: map[string]*mvccpb.KeyValue{}, acted: map[string]bool{}}
		for i, name := range []string{"node1", "node2"} {
			w.servers[i] = &machine{world: w, name: name, delay: 30 * time.Second, downtime: time.Minute,
				job: &Job{StateFile: filepath.Join(dir, name)}, report: map[health.Code]health.Condition{}}
		}
		run(w)
	})
}

// run lets time pass, in which each job that is due takes its steps.
func (w *world) run(d time.Duration) {
	for end := time.Now().Add(d); time.Now().Before(end); time.Sleep(10 * time.Second) {
		for _, m := range w.servers {
			m.tick()
		}
	}
}

func (m *machine) tick() {
	if m.pending == Reboot && m.isDown() && !m.isOff {
		m.shutDown()
	}
	m.takeReplicasBack()
	if m.pending != "" && time.Now().After(m.returnsAt) {
		m.restart()
	}
	if m.stepping || m.isDown() || time.Now().Before(m.nextStep) {
		return
	}

	m.stepping = true
	defer func() {
		m.stepping = false
		if r := recover(); r == (killed{}) {
			m.exit()
		} else if r != nil {
			panic(r)
		}
	}()

	result, err := m.job.Step(m.t.Context(), m, m)
	for _, c := range result.Conditions {
		m.report[c.Code] = c
	}
	if err == nil && !result.Active {
		m.exit()
	}
}

func (m *machine) exit() {
	m.job, m.nextStep = m.newJob(), time.Now().Add(time.Minute)
}

// newJob has nothing of the last process's memory.
func (m *machine) newJob() *Job {
	return &Job{StateFile: m.job.StateFile, Backup: RebootBackup{Run: m.job.Backup.Run}}
}

func (m *machine) restart() {
	m.instance++
	if m.pending == Reboot {
		m.boot++
		m.startPods()
		m.job = m.newJob()
	}
	if !m.incurable {
		m.work.Action = ""
	}
	m.pending = ""
}

func (m *machine) isDown() bool { return m.pending != "" && !time.Now().Before(m.stopsAt) }

func (m *machine) other() *machine {
	if m == m.servers[0] {
		return m.servers[1]
	}
	return m.servers[0]
}

// call precedes each effect.
func (m *machine) call() (err error) {
	if m.stepping && m.interfere != nil {
		err = m.interfere(m)
	}
	if m.isDown() {
		return errors.New("kineshim is stopped")
	}
	return err
}

func (m *machine) View(context.Context) (View, error) {
	err := m.call()
	v := View{Cluster: "cluster", Self: m.name, Primary: m.servers[m.primary].name, Standby: m.servers[1-m.primary].name,
		Instances: map[string]string{}, BootID: fmt.Sprint(m.boot)}
	for _, one := range m.servers {
		v.Instances[one.name] = fmt.Sprint(one.instance)
	}
	return v, err
}

func (m *machine) RequireQuiet(context.Context) error { return cmp.Or(m.call(), m.busy) }

func (m *machine) RequireStartable(context.Context, Action) error {
	return cmp.Or(m.call(), m.unstartable)
}

func (m *machine) RequireUninhibited(_ context.Context, action Action) error {
	err := m.call()
	if action == Reboot && time.Now().Before(m.lockedUntil) {
		return errLocked
	}
	return err
}

func (m *machine) Work(context.Context, time.Time) (Work, error) { return m.work, m.call() }

func (m *machine) RequireHealthy(_ context.Context, ignore func(health.Condition) bool) error {
	switch err := m.call(); {
	case err != nil:
		return err
	case m.other().isDown():
		return errors.New("the other server is unreachable")
	case m.problem != nil && !ignore(*m.problem):
		return errors.New(m.problem.Summary)
	}

	m.readyWhenAsked = m.readyPods()
	for _, c := range m.report {
		if c.Fails() && !ignore(c) {
			return errors.New(c.Key())
		}
	}
	return nil
}

func (m *machine) Begin(_ context.Context, action Action) error {
	m.hasRefused = false
	if err := cmp.Or(m.call(), m.refusal); err != nil {
		return err
	}

	isBlocked := time.Now().Before(m.lockedUntil) || time.Now().Before(m.refusesUntil)
	if action == Reboot && isBlocked {
		m.hasRefused = true
		return service.ErrRefused
	}

	if m.other().pending != "" {
		m.t.Fatalf("%s begins to %s before the other server is back", m.name, action.Verb())
	}
	if m.acted[m.name+m.lastRead] {
		m.t.Fatalf("%s acts again for the request %s", m.name, m.lastRead)
	}
	if m.other().owedTo == m.lastRead {
		m.judged++
		if name := m.other().lacking(); name != "" {
			m.t.Fatalf("%s begins to %s before %s is ready again", m.name, action.Verb(), name)
		}
	}

	m.acted[m.name+m.lastRead] = true
	if action == Reboot {
		m.owed, m.owedTo = m.readyWhenAsked, m.lastRead
	}
	m.actions = append(m.actions, m.name+" "+string(action))

	m.pending, m.stopsAt, m.returnsAt = action, time.Now().Add(m.delay), time.Now().Add(m.delay+m.downtime)
	return m.call()
}

func (m *machine) Range(_ context.Context, r *etcdserverpb.RangeRequest,
	_ ...grpc.CallOption) (*etcdserverpb.RangeResponse, error) {
	if err := m.call(); err != nil {
		return nil, err
	}
	if string(r.Key) == RequestKey {
		m.lastRead = m.request().ID
	}

	found := new(etcdserverpb.RangeResponse)
	if kv := m.keys[string(r.Key)]; kv != nil {
		found.Kvs = append(found.Kvs, kv)
	}
	return found, nil
}

// Txn may fail after it has taken effect, as in a failover.
func (m *machine) Txn(_ context.Context, r *etcdserverpb.TxnRequest,
	_ ...grpc.CallOption) (*etcdserverpb.TxnResponse, error) {
	if err := m.call(); err != nil {
		return nil, err
	}

	key := string(r.Compare[0].Key)
	unchanged := cmp.Or(m.keys[key], new(mvccpb.KeyValue)).ModRevision == r.Compare[0].GetModRevision()
	if unchanged {
		m.put(key, r.Success[0].GetRequestPut().GetValue())
	}
	return &etcdserverpb.TxnResponse{Succeeded: unchanged}, m.call()
}

func (w *world) put(key string, value []byte) {
	w.revision++
	w.keys[key] = &mvccpb.KeyValue{Key: []byte(key), Value: value, ModRevision: w.revision}
	if value == nil {
		delete(w.keys, key)
	}
	if key == RequestKey {
		w.history = append(w.history, value)
	}
}

// store is the operator's access, with which nothing interferes.
func (w *world) store() Store { return Store{KV: &machine{world: w}, Cluster: "cluster"} }

func (w *world) request() Request {
	q, _ := w.store().parse(cmp.Or(w.keys[RequestKey], new(mvccpb.KeyValue)).Value) // an invalid one is none
	return q
}

func (w *world) tryAsk(action Action) error {
	view, err := (&machine{world: w}).View(w.t.Context())
	w.must(err)
	return w.store().Submit(w.t.Context(), NewRequest(fmt.Sprint(w.revision), "root", action, 10*time.Minute, view))
}

func (w *world) ask(action Action) {
	w.t.Helper()
	w.must(w.tryAsk(action))
}

func (w *world) cancel() {
	_, err := w.store().Cancel(w.t.Context(), "root")
	w.must(err)
}

func (w *world) must(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

// expect compares the actions since its last call, and node1's failing conditions.
func (w *world) expect(actions string, failing ...health.Code) {
	w.t.Helper()
	var got []health.Code
	for _, code := range []health.Code{healthcode.RestartStopped, healthcode.WindowMissed} {
		if w.servers[0].report[code].Status != health.OK {
			got = append(got, code)
		}
	}

	if fmt.Sprint(w.actions, got) != fmt.Sprintf("[%s] %v", actions, failing) {
		w.t.Fatalf("actions %v, failing %v; want [%s], %v\n%+v", w.actions, got, actions, failing, w.request())
	}
	w.actions = nil
}
