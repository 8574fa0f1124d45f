package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"reflect"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/backup/archive"
	"kineshim/backup/backuptest"
	"kineshim/backup/catalog"
	"kineshim/backup/envelope"
	"kineshim/backup/replay"
	"kineshim/backup/store"
	"kineshim/internal/config"
	"kineshim/internal/damage"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
	"kineshim/kineshim/snapshot"
	pb "kineshim/proto"
)

// The states of a node's access to the destination.
const (
	up int32 = iota
	down
	hanging
	readOnly
)

const leaseTTL = 600

var snapshotRequest = &pb.RunBackupRequest{Job: pb.RunBackupRequest_SNAPSHOT}

// cluster is two managers with a datastore and a destination. An idle Kubernetes renews a lease, and
// compacts. At first, a is the primary and b the standby.
type cluster struct {
	*testing.T
	a, b     *node
	settings config.Node
	store    *backuptest.Store
	archive  *archive.Archive
	data     atomic.Pointer[backuptest.Data]
	primary  atomic.Pointer[node]
	// partitioned cuts the managers' connection; broken fails dumps, and hides k3s's token.
	partitioned, broken atomic.Bool
	// version and dumpTakes describe the database, and tried is the result of loading its dump.
	version, dumpTakes atomic.Int64
	// migrating makes the application wait for every dump, and yields counts those that have yielded.
	migrating atomic.Bool
	yields    atomic.Int64
	tried     atomic.Pointer[pb.RestoreDatabaseResponse]
	// capacity limits the objects in the destination, unless it is 0.
	capacity atomic.Int64

	mu    sync.Mutex
	calls map[string]int // "list", "recent", "get", "delete", and for uploads the kind
}

type node struct {
	pb.BackupPeerClient // of the other node
	etcdserverpb.LeaseClient
	c           *cluster
	name        string
	manager     atomic.Pointer[Manager]
	destination atomic.Int32
	damage      atomic.Pointer[damage.Finding]
	// stuck replaces the cluster's data on this node, unless it is nil.
	stuck atomic.Pointer[backuptest.Data]
	stop  func()
}

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// simulate begins at noon, and runs f once the first backup is verified. The night is that much later.
func simulate(t *testing.T, night time.Duration, f func(*cluster), change ...func(*config.Backup)) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		noon := time.Date(2026, 12, 1, 12, 0, 0, 0, time.Local)
		time.Sleep(time.Until(noon))
		_, key, err := envelope.Generate()
		if err != nil {
			t.Fatal(err)
		}
		c := &cluster{T: t, store: new(backuptest.Store), calls: map[string]int{}}
		c.archive = &archive.Archive{Store: c.store, Key: key, TempDir: t.TempDir()}
		c.settings.BackupKeyFile, c.settings.Applications.Databases = "/key", []config.Application{{Name: "shop"}}
		c.settings.Backup = config.Backup{
			To: "/nas", Interval: time.Minute, VerifyAt: noon.Add(night).Format(config.VerifyAtLayout),
			DatabasesEvery: 24 * time.Hour, Keep: config.Keep{Hours: 1, Days: 1, Weeks: 1},
		}
		for _, change := range change {
			change(&c.settings.Backup)
		}
		c.a, c.b = &node{c: c, name: "a"}, &node{c: c, name: "b"}
		c.data.Store(backuptest.NewData(1, 1))
		c.primary.Store(c.a)
		c.write()
		go c.kubernetes()
		// Both are reachable before either runs. Otherwise a may find b down, and upload too.
		c.a.create()
		c.b.create()
		c.a.run()
		c.b.run()
		defer func() { c.a.stop(); c.b.stop() }()
		c.wait(30*time.Second + 50*time.Millisecond) // between the managers' ticks
		if s := c.healthy(); s.GetVerified() == "" || s.GetDatabases() == "" || s.GetUploader() != "b" {
			t.Fatalf("after the start: %v", s)
		}
		c.expect(map[string]int{"snapshot": 1, "config": 1, "database": 1, "verified": 1})
		f(c)
	})
}

func (c *cluster) kubernetes() {
	var data *backuptest.Data
	var previous int64
	for i := 1; timers.Sleep(c.Context(), 20*time.Second); i++ {
		d := c.data.Load()
		revision := d.Commit(snapshot.Row{Key: "/registry/leases/node", Value: []byte{byte(i)}})
		if i%15 == 0 {
			if d == data {
				d.Compact(previous)
			}
			data, previous = d, revision
		}
	}
}

func (c *cluster) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// write makes a change that isn't routine.
func (c *cluster) write() int64 {
	revision, _ := c.data.Load().Position()
	row := snapshot.Row{Key: fmt.Sprint("/k", revision%7), Value: fmt.Append(nil, revision), Lease: 5}
	return c.data.Load().Commit(row)
}

func (c *cluster) setDestination(state int32) {
	c.a.destination.Store(state)
	c.b.destination.Store(state)
}

// expect checks the named counts of calls since the last time.
func (c *cluster) expect(want map[string]int) {
	c.Helper()
	got := c.counts()
	for call, n := range want {
		if got[call] != n {
			c.Fatalf("calls %v, want %v", got, want)
		}
	}
}

func (c *cluster) counts() map[string]int {
	c.mu.Lock()
	defer c.mu.Unlock()
	got := c.calls
	c.calls = map[string]int{}
	return got
}

// sayParams stands in for status/words. A problem has one detail, with the code and the parameters.
func sayParams(r health.Report) health.Report {
	r = slices.Clone(r)
	for i, c := range r {
		if found, ok := c.Params.(observed.BackupFinding); ok {
			r[i].Details = []string{found.Text}
		} else if c.Params != nil && c.Fails() && c.Code != healthcode.BackupDumpBlocking {
			r[i].Details = []string{fmt.Sprintf("%s %+v", c.Code, c.Params)}
		}
		r[i].Params = nil
	}
	return r
}

// problems checks that each running node reports exactly the problems with these texts.
func (c *cluster) problems(want ...string) (s *pb.BackupStatus) {
	c.Helper()
	for _, n := range []*node{c.a, c.b} {
		m := n.manager.Load()
		if m == nil {
			continue
		}
		s = m.Status()
		ok := len(s.GetProblems()) == len(want)
		for _, text := range want {
			ok = ok && strings.Contains(strings.Join(s.GetProblems(), "\n"), text)
		}
		if !ok {
			c.Fatalf("at %v, %s reports %v, want the problems %q", time.Now(), n.name, s, want)
		}
	}
	return s
}

func (c *cluster) healthy() *pb.BackupStatus {
	c.Helper()
	return c.problems()
}

// hold checks the problems twice a second for a while.
func (c *cluster) hold(d time.Duration, want ...string) {
	c.Helper()
	for range d / (time.Second / 2) {
		c.wait(time.Second / 2)
		c.problems(want...)
	}
}

func (c *cluster) list() catalog.Catalog { return must(c.archive.List(c.Context())) }

// restores checks that a moment has the right data, at a revision or later.
func (c *cluster) restores(m catalog.Moment, atLeast int64) *replay.Result {
	c.Helper()
	r, err := replay.Build(c.Context(), c.archive, replay.Options{Moment: m})
	if err != nil {
		c.Fatal(err)
	}
	defer r.Close()
	if r.Header.Revision < atLeast || len(r.Warnings()) > 0 {
		c.Fatalf("restored revision %d, want %d: %q\n%v\n%v", r.Header.Revision, atLeast, r.Warnings(),
			c.a.manager.Load().Status(), c.b.manager.Load().Status())
	}
	if !reflect.DeepEqual(must(backuptest.Rows(c.Context(), &r.Content)), c.data.Load().At(r.Header.Revision)) {
		c.Fatalf("wrong keys at revision %d", r.Header.Revision)
	}
	return r
}

// works checks that a change is stored within the interval, and in how many periods the backup is.
func (c *cluster) works(spans int) {
	c.Helper()
	revision := c.write()
	c.wait(c.settings.Backup.Interval)
	c.restores(catalog.Moment{}, revision)
	if got := c.list().Spans(); spans > 0 && len(got) != spans {
		c.Fatalf("the periods are %v, want %d", got, spans)
	}
}

// verify is shimctl backup verify on the node that uploads.
func (c *cluster) verify() error {
	request := &pb.RunBackupRequest{Job: pb.RunBackupRequest_VERIFY}
	m := c.b.manager.Load()
	if m.Status().GetUploader() == c.a.name {
		m = c.a.manager.Load()
	}
	return ControlServer{Manager: m}.Run(request, discard{ctx: c.Context()})
}

type discard struct {
	grpc.ServerStream
	ctx context.Context
}

func (d discard) Context() context.Context    { return d.ctx }
func (discard) Send(*pb.BackupProgress) error { return nil }

func (n *node) other() *node {
	if n == n.c.a {
		return n.c.b
	}
	return n.c.a
}

func (n *node) start() {
	n.create()
	n.run()
}

// create gives the node a manager that answers the other node, but doesn't run yet.
func (n *node) create() {
	c := n.c
	m := New(Config{
		Node: n.name, Other: n.other().name, Cluster: "c1", Leases: n, Peer: n, Databases: dumps{c: c},
		Log: slog.New(slog.DiscardHandler), Settings: func() config.Node { return c.settings },
		Damage:     func() damage.Verdict { return damage.Verdict{}.With(*cmp.Or(n.damage.Load(), &damage.Finding{})) },
		Data:       func() (Data, bool) { return cmp.Or(n.stuck.Load(), c.data.Load()), true },
		Primary:    func() bool { return c.primary.Load() == n },
		LastForced: func() uint64 { return 0 },
		Say:        sayParams,
		Describe: func(context.Context) (_ archive.Config, problem string, _ error) {
			if c.broken.Load() {
				problem = "lacks the token"
			}
			return archive.Config{Node: n.name}, problem, nil
		},
	})
	m.open = func(context.Context, config.Backup, string, string) (*archive.Archive, error) {
		return &archive.Archive{Store: link{c.store, n}, Key: c.archive.Key, TempDir: c.archive.TempDir}, nil
	}
	n.manager.Store(m)
}

func (n *node) run() {
	m := n.manager.Load()
	ctx, cancel := context.WithCancel(n.c.Context())
	var done sync.WaitGroup
	done.Go(func() { m.Run(ctx) })
	n.stop = func() {
		n.manager.Store(nil)
		cancel()
		done.Wait()
	}
}

// restart fails over if the node is the primary.
func (n *node) restart(pause time.Duration) {
	n.stop()
	n.c.primary.Store(n.other())
	n.c.wait(pause)
	n.start()
}

func (n *node) Report(ctx context.Context, r *pb.BackupReportRequest, _ ...grpc.CallOption) (*pb.BackupReport, error) {
	m := n.other().manager.Load()
	if m == nil || n.c.partitioned.Load() {
		return nil, errors.New("unreachable")
	}
	return PeerServer{Manager: m}.Report(ctx, r)
}

func (n *node) Dump(ctx context.Context, r *pb.DumpRequest, _ ...grpc.CallOption) (pb.BackupPeer_DumpClient, error) {
	m := n.other().manager.Load()
	if m == nil {
		return nil, errors.New("unreachable")
	}
	return dumps{c: n.c}, PeerServer{Manager: m}.Dump(r, emptyDump{ctx: ctx})
}

func (n *node) DescribeDatabase(ctx context.Context, r *pb.DumpRequest,
	_ ...grpc.CallOption) (*pb.DatabaseDescription, error) {
	return dumps{c: n.c}.Describe(ctx, r.GetName())
}

func (n *node) TryDump(context.Context, ...grpc.CallOption) (pb.BackupPeer_TryDumpClient, error) {
	return dumps{c: n.c}, nil
}

func (*node) LeaseLeases(context.Context, *etcdserverpb.LeaseLeasesRequest,
	...grpc.CallOption) (*etcdserverpb.LeaseLeasesResponse, error) {
	return &etcdserverpb.LeaseLeasesResponse{}, nil
}

func (*node) LeaseTimeToLive(context.Context, *etcdserverpb.LeaseTimeToLiveRequest,
	...grpc.CallOption) (*etcdserverpb.LeaseTimeToLiveResponse, error) {
	return &etcdserverpb.LeaseTimeToLiveResponse{TTL: 1, GrantedTTL: leaseTTL}, nil
}

// dumps makes empty dumps, locally and as the other node's stream.
type dumps struct {
	Databases
	grpc.ClientStream
	c *cluster
}

func (d dumps) Describe(context.Context, string) (*pb.DatabaseDescription, error) {
	return &pb.DatabaseDescription{Version: fmt.Sprint(d.c.version.Load()), Settings: []byte("[]")}, nil
}

func (d dumps) Try(context.Context, *pb.RestoreDatabaseRequest, io.Reader) (*pb.RestoreDatabaseResponse, error) {
	return d.CloseAndRecv()
}

func (dumps) Send(*pb.RestoreDatabaseRequest) error { return nil }

func (d dumps) CloseAndRecv() (*pb.RestoreDatabaseResponse, error) { return d.c.tried.Load(), nil }

func (d dumps) Dump(ctx context.Context, _ string, _ io.Writer) error {
	if takes := time.Duration(d.c.dumpTakes.Load()); takes > 0 && !timers.Sleep(ctx, takes) {
		return ctx.Err()
	}
	if d.c.broken.Load() {
		return errors.New("pg_dump failed")
	}
	return nil
}

func (d dumps) DumpYielding(ctx context.Context, name string, to io.Writer) error {
	if d.c.migrating.Load() {
		d.c.yields.Add(1)
		return pb.ErrDumpYielded
	}
	return d.Dump(ctx, name, to)
}

// emptyDump is the sender's end of the stream.
type emptyDump struct {
	pb.BackupPeer_DumpServer
	ctx context.Context
}

func (e emptyDump) Context() context.Context { return e.ctx }

func (dumps) Recv() (*pb.DumpResponse, error) { return nil, io.EOF }

// link is one node's access to the destination.
type link struct {
	*backuptest.Store
	n *node
}

func (l link) call(ctx context.Context, what string) error {
	l.n.c.mu.Lock()
	l.n.c.calls[what]++
	l.n.c.mu.Unlock()
	switch state := l.n.destination.Load(); {
	case state == hanging:
		timers.Sleep(ctx, time.Minute) // as package destination does
		return errors.New("timeout")
	case state == down || state == readOnly && what != "list" && what != "recent" && what != "get":
		return errors.New("refused")
	}
	return ctx.Err()
}

func (l link) Put(ctx context.Context, name string, content io.ReaderAt, size int64) error {
	e, _ := catalog.Parse(name, size)
	if err := l.call(ctx, cmp.Or(string(e.Kind), "probe")); err != nil {
		return err
	}
	if most := l.n.c.capacity.Load(); most > 0 && int64(len(must(l.Store.List(ctx)))) >= most {
		return errors.New("the destination is full")
	}
	return l.Store.Put(ctx, name, content, size)
}

func (l link) Get(ctx context.Context, name string) (io.ReadCloser, error) {
	if err := l.call(ctx, "get"); err != nil {
		return nil, err
	}
	return l.Store.Get(ctx, name)
}

func (l link) List(ctx context.Context) ([]store.Object, error) {
	if err := l.call(ctx, "list"); err != nil {
		return nil, err
	}
	return l.Store.List(ctx)
}

func (l link) ListAfter(ctx context.Context, name string) ([]store.Object, error) {
	if err := l.call(ctx, "recent"); err != nil {
		return nil, err
	}
	return l.Store.ListAfter(ctx, name)
}

func (l link) Delete(ctx context.Context, name string) error {
	what := "delete"
	if _, ours := catalog.Parse(name, 0); !ours {
		what = "probe"
	}
	if err := l.call(ctx, what); err != nil {
		return err
	}
	return l.Store.Delete(ctx, name)
}
