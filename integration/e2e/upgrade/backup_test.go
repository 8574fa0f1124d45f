package upgrade

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"testing"

	"github.com/jackc/pgx/v5"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/testenv"
)

// A release writes a backup, and all of its machines are lost. This version recovers everything on
// new ones: the snapshot, the changes after it, and an application's database.
func TestBackup_OfReleaseIsRestored(t *testing.T) {
	t.Parallel()
	for _, release := range testedReleases() {
		t.Run(release.Name, func(t *testing.T) {
			if release.before("0.3.0") {
				t.Skip("this release has no backups")
			}
			restoreBackupOf(t, release)
		})
	}
}

func restoreBackupOf(t *testing.T, release Release) {
	db := newShop(t)
	r := createdBy(t, release, db.configure)
	r.runsOn(t, release, true)
	ctx, cancel := context.WithTimeout(t.Context(), 2*foundWithin+2*armWithin)
	defer cancel()
	db.fill(ctx, t, r)
	s := r.store(t)
	from := r.setUpBackup(ctx, t)
	last := s.changeKeys(ctx, t)
	r.waitBackedUp(t, last)
	want, wantRows := s.lookAtBackedUp(ctx, t, cluster.A), db.rows(ctx, t, r)
	must(t, r.Abandon())

	s.recoverFrom(t, from, want, db.configure)
	if got := db.rows(ctx, t, s.r); got != wantRows {
		t.Errorf("the database has %s\nwant %s", short(got), short(wantRows))
	}
	put, err := s.r.clients[both].Put(ctx, storedPrefix+"recovered", "")
	must(t, err)
	if put.Header.Revision <= last {
		t.Errorf("a new write has revision %d, and the backup has %d", put.Header.Revision, last)
	}
}

// recoverFrom has this version recover a backup on new machines, which s uses from then on. Both
// servers must show what is wanted.
func (s *stored) recoverFrom(t *testing.T, from []string, want map[string]string, change ...func(*cluster.Options)) {
	t.Helper()
	release, now := s.r.release, s.r.now
	change = append(change, func(o *cluster.Options) { o.Binaries, o.InitFlags = now, from })
	s.r = createdBy(t, release, change...)
	s.r.runsOn(t, release, false)
	testenv.Until(t, "the recovery has removed its staging directory", func() bool {
		_, err := os.Stat(filepath.Join(s.r.DataDir(cluster.A), "recovery"))
		return errors.Is(err, fs.ErrNotExist)
	})

	s.r.login(t, "root")
	ctx, cancel := context.WithTimeout(t.Context(), 2*askWithin)
	defer cancel()
	for _, node := range cluster.DataNodes {
		compare(t, node, s.lookAtBackedUp(ctx, t, node), want)
	}
}

// setUpBackup has the release begin a backup, and returns the flags with which to read it.
func (r *rig) setUpBackup(ctx context.Context, t *testing.T) (from []string) {
	t.Helper()
	dir := sharedDir(t)
	destination, keyFile := filepath.Join(dir, "backup"), filepath.Join(dir, "recovery-key")

	out, err := output(ctx, r.old.Shimctl, "--socket", r.SocketPath(cluster.A), "backup", "setup", destination,
		"--same-disk", "--interval", "1s")
	must(t, err)
	must(t, os.WriteFile(keyFile, []byte(recoveryKey.FindString(out)), 0o644))
	return []string{"--from", destination, "--recovery-key-file", keyFile}
}

func (r *rig) waitBackedUp(t *testing.T, revision int64) {
	t.Helper()
	r.waitStatus(t, cluster.Other(r.primary(t)), "the changes are in the backup", func(s *proto.StatusResponse) bool {
		return s.GetBackup().GetStoredRevision() >= revision
	})
}

var recoveryKey = regexp.MustCompile(`AGE-SECRET-KEY-1\w+`)

// sharedDir returns a directory that the nodes' user can write to.
func sharedDir(t *testing.T) string {
	t.Helper()
	dir, err := os.MkdirTemp("/tmp", "kineshim-backup-")
	must(t, err)
	t.Cleanup(func() { must(t, os.RemoveAll(dir)) })
	must(t, os.Chmod(dir, 0o777))
	return dir
}

// changeKeys makes each kind of change that a backup records after its snapshot, and returns the
// last revision.
func (s *stored) changeKeys(ctx context.Context, t *testing.T) int64 {
	t.Helper()
	do := func(_ any, err error) {
		t.Helper()
		must(t, err)
	}
	c := s.r.clients[both]
	do(c.Put(ctx, storedPrefix+"pods/01", "third"))
	do(c.Delete(ctx, storedPrefix+"pods/3", clientv3.WithPrefix()))
	do(c.Txn(ctx).Then(clientv3.OpPut(storedPrefix+"pods/30", "created again"),
		clientv3.OpDelete(storedPrefix+"together/1")).Commit())
	for _, fate := range []string{"kept", "revoked"} {
		lease, err := c.Grant(ctx, leaseTTL)
		must(t, err)
		do(c.Put(ctx, storedPrefix+"leased/3/"+fate, fate, clientv3.WithLease(lease.ID)))
		if fate == "revoked" {
			do(c.Revoke(ctx, lease.ID))
		}
	}
	last, err := c.Put(ctx, storedPrefix+"bytes/\x00later", "\xff\x00")
	must(t, err)
	return last.Header.Revision
}

// lookAtBackedUp returns what a backup preserves: keys with their values, revisions and versions,
// leases, users and roles.
func (s *stored) lookAtBackedUp(ctx context.Context, t *testing.T, node string) map[string]string {
	t.Helper()
	at := &sight{t, node, map[string]string{}}
	s.lookAtPresent(ctx, at)
	s.lookAtLeases(ctx, at)
	s.lookAtUsers(ctx, at)
	return at.seen
}

const shopPassword = "correct-horse"

// shop is an application's database.
type shop struct {
	passwordFile string
	network      cluster.Network // of the cluster that was configured last
}

func newShop(t *testing.T) *shop {
	t.Helper()
	s := &shop{passwordFile: filepath.Join(sharedDir(t), "password")}
	must(t, os.WriteFile(s.passwordFile, []byte(shopPassword), 0o644))
	return s
}

// shopPort is on each node's own loopback address. It isn't 5432, where the machine's PostgreSQL may
// listen on all addresses.
const shopPort = 15432

func (s *shop) configure(o *cluster.Options) {
	s.network = o.Network
	for _, node := range cluster.DataNodes {
		o.Extra[node] += fmt.Sprintf("applications: {listen: [\"%s:%d\"], accept_plain_text: true, "+
			"databases: [{name: shop, password_file: %s}]}\n", o.Network.Address(node), shopPort, s.passwordFile)
	}
}

func (s *shop) connect(ctx context.Context, t *testing.T, r *rig) (conn *pgx.Conn) {
	t.Helper()
	testenv.Eventually(t, "the database accepts connections", func() (err error) {
		conn, err = pgx.Connect(ctx, fmt.Sprintf("postgres://shop:%s@%s:%d/shop?sslmode=disable",
			shopPassword, s.network.Address(r.primary(t)), shopPort))
		return err
	})
	return conn
}

func (s *shop) fill(ctx context.Context, t *testing.T, r *rig) {
	t.Helper()
	conn := s.connect(ctx, t, r)
	defer conn.Close(ctx)
	_, err := conn.Exec(ctx, `CREATE TABLE sold (id serial PRIMARY KEY, item text);
		INSERT INTO sold (item) SELECT 'item ' || n FROM generate_series(1, 100) n`)
	must(t, err)
}

// rows returns the state of the table's sequence, and all of its rows.
func (s *shop) rows(ctx context.Context, t *testing.T, r *rig) (all string) {
	t.Helper()
	conn := s.connect(ctx, t, r)
	defer conn.Close(ctx)
	must(t, conn.QueryRow(ctx, `SELECT (SELECT last_value FROM sold_id_seq) || ' ' || json_agg(sold ORDER BY id)::text
		FROM sold`).Scan(&all))
	return all
}
