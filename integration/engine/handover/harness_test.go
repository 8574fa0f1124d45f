package handover

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/integration/harness/plainkine"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native"
	"kineshim/kineshim/native/compaction"
	"kineshim/testkit/enginehost"
	"kineshim/testkit/pgtest"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.uber.org/zap"
	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"

	"kineshim/testkit/testenv"
)

// stepTimeout is the timeout for anything that should be quick, on a machine that is busy with other
// tests.
const stepTimeout = time.Minute

// tester is a test, or rapid's part of one.
type tester interface {
	Helper()
	Logf(format string, args ...any)
	Errorf(format string, args ...any)
	Fatalf(format string, args ...any)
}

func soon() (context.Context, context.CancelFunc) {
	return context.WithTimeout(context.Background(), stepTimeout)
}

// seeded returns a source of random numbers and logs its seed.
func seeded(t *testing.T) *rand.Rand {
	seed := rand.Uint64()
	t.Logf("seed %d", seed)
	return rand.New(rand.NewPCG(seed, 0))
}

// place is a database that engines take over from one another.
type place struct {
	t        tester
	pg       *pgtest.Server
	database string
}

var places atomic.Int64

// newPlace creates a database in the shared server.
func newPlace(t *testing.T) *place {
	t.Helper()
	testenv.Slow(t, "starts PostgreSQL")
	pgtest.Require(t)
	pg, err := postgres()
	if err != nil {
		t.Fatal(err)
	}
	p := &place{t: t, pg: pg}
	p.create()
	t.Cleanup(p.drop)
	return p
}

// create creates a database with a new name.
func (p *place) create() {
	p.t.Helper()
	p.database = fmt.Sprintf("handover_%d", places.Add(1))
	if err := p.pg.CreateDatabase(p.database); err != nil {
		p.t.Fatalf("%v", err)
	}
}

func (p *place) drop() {
	p.t.Helper()
	if err := p.pg.DropDatabase(p.database); err != nil {
		p.t.Errorf("%v", err)
	}
}

// ask runs a statement as the superuser, and returns its single value.
func ask[T any](p *place, sql string, args ...any) T {
	p.t.Helper()
	ctx, cancel := soon()
	defer cancel()
	conn, err := pgx.Connect(ctx, p.pg.SuperDSN(p.database))
	if err != nil {
		p.t.Fatalf("%v", err)
	}
	defer conn.Close(ctx)
	var value T
	if err := conn.QueryRow(ctx, sql, args...).Scan(&value); err != nil {
		p.t.Fatalf("%s: %v", sql, err)
	}
	return value
}

// gaps counts the rows with which kine has filled holes.
func (p *place) gaps() int64 {
	p.t.Helper()
	return ask[int64](p, "SELECT count(*) FROM kine WHERE name LIKE 'gap-%'")
}

// burn creates a hole in the row IDs, like a lost race in kine.
func (p *place) burn() { ask[int64](p, "SELECT nextval('kine_id_seq')") }

// endSessions terminates the native engine's sessions, as if its process had been killed, and waits
// until they are gone.
func (p *place) endSessions() {
	p.t.Helper()
	const ours = "FROM pg_stat_activity WHERE datname = current_database() AND application_name LIKE 'kineshim%'"
	terminate := func() int64 {
		return ask[int64](p, "SELECT count(*) FROM (SELECT pg_terminate_backend(pid) "+ours+") s")
	}
	if terminate() == 0 {
		p.t.Fatalf("the native engine has no sessions")
	}
	testenv.Until(p.t, "the sessions are gone", func() bool { return terminate() == 0 }) // one may just have started
}

// running is an engine that is serving.
type running struct {
	*clientv3.Client
	t    tester
	kind string
	host *enginehost.Host // nil: plain kine
	end  func()
}

// These are the kinds of engines.
const (
	nativeEngine = "native"
	kineEngine   = "kine engine" // kineshim --engine=kine
	plainKine    = "plain kine"
)

func (p *place) start(kind string) *running {
	p.t.Helper()
	switch kind {
	case nativeEngine:
		return p.startHost(kind, native.Factory(native.Config{CompactionBatch: compaction.DefaultBatch}))
	case kineEngine:
		return p.startHost(kind, kine.Start)
	}
	return p.startPlain()
}

// startPlain starts kine as users run it, except that it compacts only on request, and then
// everything that the request names.
func (p *place) startPlain() *running {
	p.t.Helper()
	l := listen(p.t)
	kine, err := plainkine.Start(l,
		plainkine.Options{DSN: p.pg.DSN(p.database) + "&application_name=kine", Connections: 5})
	if err != nil {
		p.t.Fatalf("%v", err)
	}
	return p.connect(plainKine, l.Addr().String(), func() {
		if err := kine.Stop(); err != nil {
			p.t.Logf("stop kine: %v", err)
		}
	})
}

func (p *place) startHost(kind string, factory engine.Factory) *running {
	p.t.Helper()
	var host *enginehost.Host
	// PostgreSQL closes the sessions of a kine that has just stopped a moment later.
	testenv.Until(p.t, "start "+kind+" after kine", func() bool {
		var err error
		host, err = enginehost.Start(enginehost.Options{Engine: factory, PG: p.pg, Database: p.database})
		if err != nil && !errors.Is(err, kinetable.ErrKineRuns) {
			p.t.Fatalf("start %s: %v", kind, err)
		}
		return err == nil
	})
	r := p.connect(kind, host.Address(), func() {
		if err := host.Close(); err != nil {
			p.t.Logf("close %s: %v", kind, err) // it may have been killed
		}
	})
	r.host = host
	return r
}

// connect creates a client that never retries by itself.
func (p *place) connect(kind, address string, end func()) *running {
	p.t.Helper()
	client, err := clientv3.New(clientv3.Config{
		Endpoints: []string{address}, Logger: zap.NewNop(), MaxUnaryRetries: 1,
		DialOptions: []grpc.DialOption{grpc.WithTransportCredentials(insecure.NewCredentials())},
	})
	if err != nil {
		end()
		p.t.Fatalf("%v", err)
	}
	return &running{Client: client, t: p.t, kind: kind, end: end}
}

// stop stops the engine cleanly. It may be called again.
func (r *running) stop() {
	if r.end == nil {
		return
	}
	_ = r.Client.Close() // reports that its context was canceled
	r.end()
	r.end = nil
}

// listen opens a listener for another server in this process.
func listen(t tester) net.Listener {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatalf("%v", err)
	}
	return l
}

// object is a key as Kubernetes sees it, or as an engine shows it.
type object struct {
	value       string
	create, mod int64
	version     int64 // 0 from kine
	lease       int64
}

// everything lists all keys with a prefix, and returns them with the header's revision.
func (r *running) everything(prefix string) (map[string]object, int64) {
	r.t.Helper()
	return r.everythingAt(prefix, 0)
}

// everythingAt does the same at a revision.
func (r *running) everythingAt(prefix string, revision int64) (map[string]object, int64) {
	r.t.Helper()
	ctx, cancel := soon()
	defer cancel()
	answer, err := r.Get(ctx, prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
	if err != nil {
		r.t.Fatalf("list on %s: %v", r.kind, err)
	}
	all := map[string]object{}
	for _, kv := range answer.Kvs {
		all[string(kv.Key)] = object{string(kv.Value), kv.CreateRevision, kv.ModRevision, kv.Version, kv.Lease}
	}
	if int64(len(all)) != answer.Count {
		r.t.Fatalf("%s lists %d keys and counts %d", r.kind, len(all), answer.Count)
	}
	return all, answer.Header.Revision
}

// try sends a create (mod 0), update or deletion as Kubernetes does.
func (r *running) try(ctx context.Context, mod int64, op clientv3.Op) (*clientv3.TxnResponse, error) {
	key := string(op.KeyBytes())
	txn := r.Txn(ctx).If(clientv3.Compare(clientv3.ModRevision(key), "=", mod)).Then(op)
	if mod != 0 {
		txn = txn.Else(clientv3.OpGet(key))
	}
	return txn.Commit()
}

// do is a try that must succeed. It returns the revision.
func (r *running) do(mod int64, op clientv3.Op) int64 {
	r.t.Helper()
	ctx, cancel := soon()
	defer cancel()
	answer, err := r.try(ctx, mod, op)
	if err != nil || !answer.Succeeded {
		r.t.Fatalf("%s: %q at %d: %v, %v", r.kind, op.KeyBytes(), mod, answer, err)
	}
	return answer.Header.Revision
}

// same compares all fields of each key. The caller has normalized those that may differ.
func same(t tester, what string, got, want map[string]object) {
	t.Helper()
	var wrong []string
	for key, w := range want {
		if g, ok := got[key]; !ok {
			wrong = append(wrong, fmt.Sprintf("%q is lost, it was %+v", key, w))
		} else if g != w {
			wrong = append(wrong, fmt.Sprintf("%q is %+v, not %+v", key, g, w))
		}
	}
	for key, g := range got {
		if _, ok := want[key]; !ok {
			wrong = append(wrong, fmt.Sprintf("%q is there: %+v", key, g))
		}
	}
	if len(wrong) > 0 {
		t.Fatalf("%s: %d keys are wrong:\n%s", what, len(wrong), strings.Join(wrong[:min(len(wrong), 10)], "\n"))
	}
}

// with returns a copy of objects, each changed.
func with(objects map[string]object, change func(*object)) map[string]object {
	changed := map[string]object{}
	for key, o := range objects {
		change(&o)
		changed[key] = o
	}
	return changed
}

// asKine leaves out what kine doesn't show, or shows differently.
func asKine(objects map[string]object) map[string]object {
	return with(objects, func(o *object) { o.version, o.lease = 0, 0 })
}
