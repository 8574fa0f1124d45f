package dbfaults

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/testkit/pgtest"
)

const writers = 16

// writerSession finds the session that holds the engine's lock or, if there is none, one that
// writes.
const writerSession = `SELECT pid FROM pg_stat_activity a WHERE datname = $1 AND backend_type = 'client backend'
	ORDER BY EXISTS (SELECT FROM pg_locks l WHERE l.pid = a.pid AND locktype = 'advisory' AND mode = 'ExclusiveLock') DESC,
	state = 'active' AND query NOT LIKE 'SELECT%' DESC, random() LIMIT 1`

// fault is one way to lose a commit's response.
type fault struct {
	name   string
	weight int
	strike func(r *rig, rng *rand.Rand)
}

var faults = []fault{
	{"lose what PostgreSQL answers", 30, func(r *rig, rng *rand.Rand) {
		r.proxy.lose(between(rng, 0, 10*time.Millisecond), 0)
	}},
	{"lose what PostgreSQL answers, and PostgreSQL notices later", 10, func(r *rig, rng *rand.Rand) {
		r.proxy.lose(between(rng, 0, 5*time.Millisecond), between(rng, 0, 200*time.Millisecond))
	}},
	{"terminate the writing session", 30, func(r *rig, _ *rand.Rand) {
		r.sql(`SELECT pg_terminate_backend(pid) FROM (`+writerSession+`) one`, r.host.Database)
	}},
	{"terminate any session", 10, func(r *rig, _ *rand.Rand) { r.sql(terminateOne, r.host.Database, false) }},
	{"terminate all sessions", 5, func(r *rig, _ *rand.Rand) { r.terminate() }},
	{"kill -9 a session: PostgreSQL restarts by itself", 2, func(r *rig, _ *rand.Rand) { r.crashSession() }},
	{"kill -9 the whole server", 3, func(r *rig, _ *rand.Rand) {
		r.pg.Kill()
		if err := r.pg.Resume(); err != nil {
			r.t.Fatal(err)
		}
		r.reconnect()
	}},
}

// crashSession kills a session, and waits until PostgreSQL has terminated all others and accepts
// new ones.
func (r *rig) crashSession() {
	r.t.Helper()
	const victim = "SELECT coalesce(max(pid), 0) FROM (" + writerSession + ") one"
	// The victim may be exiting by itself, which PostgreSQL doesn't treat as a crash.
	for deadline := time.Now().Add(recoverTimeout); ; time.Sleep(retryPause) {
		var pid int
		if r.admin.QueryRow(r.t.Context(), victim, r.host.Database).Scan(&pid) != nil {
			break // this session has been terminated too
		}
		if pid != 0 {
			if err := syscall.Kill(pid, syscall.SIGKILL); err != nil && err != syscall.ESRCH {
				r.t.Error(err)
			}
		}
		if time.Now().After(deadline) {
			r.t.Fatal("PostgreSQL has not noticed that one of its processes was killed")
		}
	}
	for deadline := time.Now().Add(recoverTimeout); ; time.Sleep(retryPause) {
		ctx, cancel := call()
		conn, err := pgx.Connect(ctx, r.pg.SuperDSN("postgres"))
		cancel()
		if err == nil {
			_ = conn.Close(r.t.Context())
			break
		}
		if time.Now().After(deadline) {
			r.t.Fatalf("PostgreSQL does not come back: %v", err)
		}
	}
	r.reconnect()
}

func pick(rng *rand.Rand) fault {
	total := 0
	for _, b := range faults {
		total += b.weight
	}
	n := rng.IntN(total)
	for _, b := range faults {
		if n < b.weight {
			return b
		}
		n -= b.weight
	}
	panic("unreachable")
}

// An acknowledged write exists, and any other may exist. A write that was applied is never reported
// as not applied, nor as lost to a competitor that can't exist.
func TestCommit_LostConnectionCausesNoFalseResponse(t *testing.T) {
	needPostgres(t)
	kills := number("DBFAULTS_KILLS", 30)
	rng := random(t)
	pg := pgtest.New(t)
	r := start(t, options{pg: pg, proxy: behindProxy(t, pg), cacheBytes: smallCache})
	c := r.client()
	from := current(t, c) + 1
	k := r.keep()
	o := r.own(rng, writers)
	o.run()
	defer o.stop()
	struck := map[string]int{}
	// How many faults hit a commit depends on how long a commit takes on this machine.
	enough := func() bool { return o.writes.answered.Load() >= int64(kills) && o.doubts.Load() >= int64(kills/10) }
	for n := 0; n < kills || n < 5*kills && !enough(); n++ {
		time.Sleep(between(rng, time.Millisecond, 200*time.Millisecond))
		k.wait()
		b := pick(rng)
		b.strike(r, rng)
		struck[b.name]++
		if t.Failed() {
			break
		}
	}
	time.Sleep(100 * time.Millisecond)
	o.stop()
	k.wait()
	k.stop()
	o.verify(t, c, from)
	t.Log(o)
	for _, b := range faults {
		t.Logf("%3d times: %s", struck[b.name], b.name)
	}
	t.Logf("%d engines started", k.starts.Load())
	if !enough() {
		t.Error("too little coverage: some writes must be answered, and some must be in doubt")
	}
}

// If a write is applied, but its response needs a value that can no longer be read, the error must
// not claim that the write wasn't applied.
func TestCommit_UnreadableResponseIsNotReportedAsUnapplied(t *testing.T) {
	needPostgres(t)
	needNative(t)
	r := start(t, options{cacheBytes: smallCache})
	c := r.client()
	large := strings.Repeat("v", smallCache) // never cached
	ways := map[string]func(key string) (bool, error){
		"put that asks for the previous value": func(key string) (bool, error) {
			request := put(key, "new")
			request.PrevKv = true
			_, err := do(c.Put, request)
			return true, err
		},
		"delete that asks for the previous values": func(key string) (bool, error) {
			_, err := do(c.DeleteRange, &pb.DeleteRangeRequest{Key: []byte(key), PrevKv: true})
			return true, err
		},
		"transaction that writes one key and reads another": func(key string) (bool, error) {
			_, err := do(c.Txn, &pb.TxnRequest{Success: []*pb.RequestOp{putOp(put(key, "new")), rangeOp(get("/large"))}})
			return true, err
		},
		"update that compares a value": func(key string) (bool, error) {
			request := update(key, "new", 0)
			request.Compare = []*pb.Compare{
				{Key: []byte(key), Target: pb.Compare_VALUE, TargetUnion: &pb.Compare_Value{Value: []byte(large)}}}
			answer, err := do(c.Txn, request)
			return err != nil || answer.Succeeded, err
		},
	}
	must(t, c.Put, put("/large", large))
	tries, lost := 0, 0
	for what, try := range ways {
		for i := range 5 {
			key := fmt.Sprintf("/answer/%d", i)
			must(t, c.Put, put(key, large))
			r.sql(`SELECT pg_terminate_backend(pid) FROM pg_stat_activity a WHERE datname = $1 AND NOT EXISTS (
				SELECT FROM pg_locks l WHERE l.pid = a.pid AND locktype = 'advisory' AND mode = 'ExclusiveLock')`, r.host.Database)
			succeeded, err := try(key)
			tries++
			found := first(must(t, c.Range, get(key)))
			done := found == nil || string(found.Value) == "new"
			switch {
			case err == nil && !done, !succeeded:
				t.Errorf("a %s was answered as %v, and applied: %v", what, succeeded, done)
			case err != nil && refused(t, "a "+what, err) && done && !unknown(err):
				t.Errorf("a %s was applied, but refused with %v", what, err)
			}
			if err != nil {
				lost++
			}
		}
	}
	t.Logf("%d writes, %d of them refused", tries, lost)
}
