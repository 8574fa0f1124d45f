package oracle

import (
	"context"
	"fmt"
	"math/rand/v2"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	clientv3 "go.etcd.io/etcd/client/v3"
	"go.etcd.io/etcd/server/v3/embed"
	"go.uber.org/zap"

	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/etcddb"
	"kineshim/kineshim/snapshot/opener"
	"kineshim/testkit/testenv"
)

// member belongs to an etcd of several members, in this process.
type member struct {
	t      *testing.T
	config *embed.Config
	etcd   *embed.Etcd // nil while it is stopped
	client *clientv3.Client
}

func check(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// startMembers returns the members of a new etcd, with the leader first.
func startMembers(t *testing.T, n int) (members []*member) {
	var cluster []string
	for i := range n {
		c := embed.NewConfig()
		c.Name, c.Dir = fmt.Sprint("m", i), t.TempDir()
		c.ListenPeerUrls = []url.URL{{Scheme: "http", Host: testenv.Address(t)}}
		c.ListenClientUrls = []url.URL{{Scheme: "http", Host: testenv.Address(t)}}
		c.AdvertisePeerUrls, c.AdvertiseClientUrls = c.ListenPeerUrls, c.ListenClientUrls
		c.ElectionMs = 3000                // how long a leader accepts writes without a majority
		c.BackendBatchInterval = time.Hour // so that most writes are only in the WAL
		c.ZapLoggerBuilder = embed.NewZapLoggerBuilder(zap.NewNop())
		cluster = append(cluster, c.Name+"="+c.ListenPeerUrls[0].String())
		members = append(members, &member{t: t, config: c})
	}
	for _, m := range members {
		m.config.InitialCluster = strings.Join(cluster, ",")
		m.start()
		t.Cleanup(m.stop)
	}
	for _, m := range members {
		m.keys()
	}

	leader := slices.IndexFunc(members, func(m *member) bool { return m.etcd.Server.Leader() == m.etcd.Server.MemberID() })
	members[0], members[leader] = members[leader], members[0]
	return members
}

func (m *member) start() {
	var err error
	m.etcd, err = embed.StartEtcd(m.config)
	check(m.t, err)
	m.client, err = clientv3.New(clientv3.Config{
		Endpoints: []string{m.config.ListenClientUrls[0].String()}, Logger: zap.NewNop(),
	})
	check(m.t, err)
}

func (m *member) stop() {
	if m.etcd != nil {
		m.client.Close()
		m.etcd.Server.HardStop() // Close would first try to transfer the leadership
		m.etcd.Close()
		m.etcd = nil
	}
}

// crashImage returns a copy of the data directory, as a kill would leave it now.
func (m *member) crashImage() string {
	dir := filepath.Join(m.t.TempDir(), "image")
	check(m.t, os.CopyFS(dir, os.DirFS(m.config.Dir)))
	return dir
}

// keyspace is what an import must preserve.
type keyspace struct {
	Revision int64
	Rows     []snapshot.Row
	Leases   []int64
}

// keys waits for a majority, and returns what etcd serves.
func (m *member) keys() (k keyspace) {
	var all *clientv3.GetResponse
	testenv.Eventually(m.t, "etcd answers", func() (err error) {
		ctx, cancel := context.WithTimeout(m.t.Context(), 5*time.Second)
		defer cancel()
		all, err = m.client.Get(ctx, "\x00", clientv3.WithFromKey())
		return err
	})
	k.Revision = all.Header.Revision
	for _, kv := range all.Kvs {
		k.Rows = append(k.Rows, snapshot.Row{Key: string(kv.Key), Value: kv.Value,
			Create: kv.CreateRevision, Mod: kv.ModRevision, Version: kv.Version, Lease: kv.Lease})
	}

	leases, err := m.client.Leases(m.t.Context())
	check(m.t, err)
	for _, l := range leases.Leases {
		k.Leases = append(k.Leases, int64(l.ID))
	}
	slices.Sort(k.Leases)
	return k
}

// imported reads a data directory as shimctl does, and requires that there is nothing to warn of. It
// also returns how many revisions were only in the WAL.
func imported(t *testing.T, dir string) (k keyspace, fromWAL int64) {
	t.Helper()
	source, err := opener.Open(t.Context(), dir, opener.Options{})
	check(t, err)
	defer source.Close()
	f, err := etcddb.Read(source.File)
	check(t, err)
	defer f.Close()

	stored := f.Header.Revision
	if checked := source.AddEtcdWAL(t.Context(), f); !checked || len(source.Warnings) > 0 {
		t.Fatalf("AddEtcdWAL() = %t, with the warnings %q", checked, source.Warnings)
	}
	k.Revision = f.Header.Revision
	check(t, f.Rows(t.Context(), func(r snapshot.Row) error { k.Rows = append(k.Rows, r); return nil }))
	for _, l := range f.Leases {
		k.Leases = append(k.Leases, l.ID)
	}
	if f.Header.Keys != int64(len(k.Rows)) {
		t.Errorf("the header has %d keys; want %d", f.Header.Keys, len(k.Rows))
	}
	return k, k.Revision - stored
}

// randomWrite sends a request like those of Kubernetes. known is an earlier state, so some conflict.
func randomWrite(ctx context.Context, c *clientv3.Client, r *rand.Rand, known keyspace) error {
	row := snapshot.Row{Key: fmt.Sprint("/registry/configmaps/default/", r.IntN(12))}
	if i := slices.IndexFunc(known.Rows, func(k snapshot.Row) bool { return k.Key == row.Key }); i >= 0 {
		row = known.Rows[i]
	}
	lease := clientv3.NoLease
	if len(known.Leases) > 0 && r.IntN(2) == 0 {
		lease = clientv3.LeaseID(known.Leases[r.IntN(len(known.Leases))])
	}

	condition := clientv3.Compare(clientv3.ModRevision(row.Key), "=", row.Mod)
	write := clientv3.OpPut(row.Key, fmt.Sprint(r.Int()), clientv3.WithLease(lease))
	var err error
	switch r.IntN(12) {
	case 0:
		_, err = c.Grant(ctx, 3600)
		return err
	case 1:
		_, err = c.Revoke(ctx, lease)
		return err
	case 2:
		_, err = c.Do(ctx, write)
		return err
	case 3, 4:
		write = clientv3.OpDelete(row.Key)
	case 5:
		condition = clientv3.Compare(clientv3.Version(row.Key), "=", row.Version)
	}
	_, err = c.Txn(ctx).If(condition).Then(write).Else(clientv3.OpGet(row.Key)).Commit()
	return err
}

// The last acknowledged write is usually beyond the commit index in a killed member's WAL.
func TestEtcdMembers_CrashLosesNoAcknowledgedWrite(t *testing.T) {
	const seed = 1
	r, members := rand.New(rand.NewPCG(seed, 0)), startMembers(t, 3)
	var known keyspace
	var fromWAL int64
	for round := range 30 {
		for range 1 + r.IntN(15) {
			err := randomWrite(t.Context(), members[r.IntN(len(members))].client, r, known)
			if err != nil && !strings.Contains(err.Error(), "lease not found") {
				t.Fatal(err)
			}
		}

		m := members[round%len(members)]
		known = m.keys()
		testenv.Eventually(t, "the entries are written", func() error { // a member may apply one while it writes it
			got, revisions := imported(t, m.crashImage())
			fromWAL += revisions
			if d := cmp.Diff(known, got); d != "" {
				return fmt.Errorf("seed %d, round %d (-etcd +imported):\n%s", seed, round, d)
			}
			return nil
		})
	}
	if fromWAL == 0 {
		t.Error("no write was only in the WAL")
	}
}

// This is a migration: the other servers are stopped first, and applications keep writing.
func TestEtcdMembers_ImportWithoutMajorityIsWhatEtcdWouldCommit(t *testing.T) {
	for _, n := range []int{2, 3} {
		t.Run(fmt.Sprint(n, " members"), func(t *testing.T) {
			r, members := rand.New(rand.NewPCG(uint64(n), 0)), startMembers(t, n)
			last := members[0]
			for range 20 {
				_ = randomWrite(t.Context(), last.client, r, last.keys()) // a lease may be missing
			}
			known := last.keys()
			for _, m := range members[1:] {
				m.etcd.Server.HardStop()
			}

			for range 20 {
				ctx, cancel := context.WithTimeout(t.Context(), 50*time.Millisecond)
				if randomWrite(ctx, last.client, r, known) == nil {
					t.Error("a write has succeeded without a majority")
				}
				cancel()
			}
			for _, m := range members {
				m.stop()
			}
			got, fromWAL := imported(t, last.config.Dir)
			if fromWAL == 0 {
				t.Error("no write was only in the WAL")
			}

			// Of these two, only the one with the longer log can be elected.
			last.start()
			members[1].start()
			if d := cmp.Diff(last.keys(), got); d != "" {
				t.Errorf("(-etcd +imported):\n%s", d)
			}
		})
	}
}
