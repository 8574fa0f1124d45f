package e2e

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

const clerkPassword = "correct horse"

// shop is an application's database on both data nodes, used with a password over TLS.
type shop struct {
	ports  map[string]int
	caFile string
	// settings configure the nodes to serve it.
	settings map[string]string
}

func newShop(t *testing.T) *shop {
	t.Helper()
	ca, dir := newAuthority(t), t.TempDir()
	file := func(name string) string { return filepath.Join(dir, name) }
	must(t, os.WriteFile(file("password"), []byte(clerkPassword+"\n"), 0o600))
	writePair(t, file("ca"), file("ca.key"), tls.Certificate{Certificate: [][]byte{ca.cert.Raw}, PrivateKey: ca.key})
	writePair(t, file("crt"), file("key"), ca.issue(t, "kineshim"))
	s := &shop{ports: map[string]int{}, caFile: file("ca"), settings: map[string]string{}}
	for _, node := range cluster.DataNodes {
		s.ports[node] = testenv.Port(t)
		s.settings[node] = fmt.Sprintf(
			"applications: {listen: [\"127.0.0.1:%d\"], cert_file: %s, key_file: %s, databases: [{name: shop, user: "+
				"clerk, password_file: %s}]}\n",
			s.ports[node], file("crt"), file("key"), file("password"))
	}
	return s
}

// outlivesThePrimary checks that an application's acknowledged writes survive the primary, and that
// only the primary accepts its connections. A must be the primary.
func (s *shop) outlivesThePrimary(ctx context.Context, t *testing.T, r *rig) {
	t.Helper()
	dsn := func(node, user, database string) string {
		return fmt.Sprintf("postgres://%s:%s@127.0.0.1:%d/%s?sslmode=verify-full&sslrootcert=%s",
			user, strings.ReplaceAll(clerkPassword, " ", "%20"), s.ports[node], database, s.caFile)
	}
	var conn *pgx.Conn
	r.eventually(t, "connect to the primary", func(ctx context.Context) (err error) {
		conn, err = pgx.Connect(ctx, dsn(cluster.A, "clerk", "shop"))
		return err
	})
	_, err := conn.Exec(ctx, `CREATE TABLE sold (n int PRIMARY KEY)`)
	must(t, err)
	for n := range 100 {
		_, err := conn.Exec(ctx, `INSERT INTO sold VALUES ($1)`, n)
		must(t, err)
	}
	refused(t, ctx, dsn(cluster.B, "clerk", "shop"), "57P03", "a is the primary")
	refused(t, ctx, dsn(cluster.A, "kine", "kubernetes"), "28000", "not one of kineshim's configured applications")
	refused(t, ctx, strings.Replace(dsn(cluster.A, "clerk", "shop"), "verify-full", "disable", 1), "28000", "without TLS")

	must(t, r.KillNode(cluster.A))
	began := time.Now()
	if err := conn.Ping(ctx); err == nil {
		t.Error("a dead node responded")
	}
	var sold int
	r.eventually(t, "count at the new primary", func(ctx context.Context) error {
		c, err := pgx.Connect(ctx, dsn(cluster.B, "clerk", "shop"))
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		if _, err := c.Exec(ctx, `INSERT INTO sold VALUES (1000) ON CONFLICT DO NOTHING`); err != nil {
			return err
		}
		return c.QueryRow(ctx, `SELECT count(*) FROM sold WHERE n < 1000`).Scan(&sold)
	})
	t.Logf("the application resumed %v after the kill", time.Since(began).Round(time.Millisecond))
	if sold != 100 {
		t.Errorf("%d of 100 acknowledged writes are left", sold)
	}

	must(t, r.Start(ctx, cluster.A))
	must(t, r.WaitArmed(ctx))
	open, err := pgx.Connect(ctx, dsn(cluster.B, "clerk", "shop"))
	must(t, err)
	defer open.Close(ctx)
	must(t, r.Switchover(ctx, cluster.A))
	if err := open.Ping(ctx); err == nil {
		t.Error("a connection to the former primary is still open")
	}
	refused(t, ctx, dsn(cluster.B, "clerk", "shop"), "57P03", "a is the primary")
	r.eventually(t, "connect after the switchover", func(ctx context.Context) error {
		c, err := pgx.Connect(ctx, dsn(cluster.A, "clerk", "shop"))
		if err != nil {
			return err
		}
		defer c.Close(ctx)
		return c.QueryRow(ctx, `SELECT count(*) FROM sold`).Scan(&sold)
	})
	if sold != 101 {
		t.Errorf("%d rows, not 101", sold)
	}
}

// refused checks that the connection is refused for the reason.
func refused(t *testing.T, ctx context.Context, dsn, code, why string) {
	t.Helper()
	c, err := pgx.Connect(ctx, dsn)
	if err == nil {
		c.Close(ctx)
	}
	var e *pgconn.PgError
	if !errors.As(err, &e) || e.Code != code || !strings.Contains(e.Message, why) {
		t.Errorf("%v, want %s %q", err, code, why)
	}
}
