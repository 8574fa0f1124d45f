package e2e

import (
	"context"
	"fmt"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

func TestMemoryKill_NamesTheDatabase(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	s := newShop(t)
	cgroups := map[string]string{}
	for _, node := range cluster.DataNodes {
		cgroups[node], _ = memoryCgroup(t, node)
	}
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Cgroups = cgroups
		o.Extra = s.settings
	})
	connect := func() (primary string, conn *pgx.Conn) {
		r.eventually(t, "connect", func(ctx context.Context) (err error) {
			primary = r.Primary(ctx)
			conn, err = pgx.Connect(ctx,
				fmt.Sprintf("host=127.0.0.1 port=%d user=clerk dbname=shop password='%s'", s.ports[primary], clerkPassword))
			return err
		})
		t.Cleanup(func() { conn.Close(ctx) })
		return primary, conn
	}
	reported := func(node string) (summaries string) {
		status, err := r.Status(ctx, node)
		must(t, err)
		for _, server := range cluster.DataNodes {
			if c := cluster.Condition(status, healthcode.OutOfMemory, server); c.Fails() {
				summaries += c.Summary
			}
		}
		return summaries
	}

	first, conn := connect()
	must(t, syscall.Kill(int(conn.PgConn().PID()), syscall.SIGKILL))
	r.eventually(t, "fail over", func(ctx context.Context) error {
		if r.Primary(ctx) != cluster.Other(first) {
			return fmt.Errorf("%s has not been replaced", first)
		}
		return nil
	})
	must(t, r.WaitArmed(ctx))
	if got := reported(first); got != "" {
		t.Errorf("after kill -9: %s", got)
	}

	_, conn = connect()
	if _, err := conn.Exec(ctx, `SELECT length(repeat(repeat('x', 1000), 900000))`); err == nil {
		t.Skip("the cgroup may swap")
	}
	r.eventually(t, "report the kill on the other server", func(context.Context) error {
		if got := reported(first); !strings.Contains(got, "a query in database shop") {
			return fmt.Errorf("the status says %q", got)
		}
		return nil
	})
}
