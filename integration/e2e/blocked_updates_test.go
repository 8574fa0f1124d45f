package e2e

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/testenv"
)

// However an upgrade is interrupted, a table without a key accepts updates again by itself.
func TestInterruptedPostgresUpgrade_UnblocksUpdates(t *testing.T) {
	r, cli, _ := startDatabaseCLI(t)
	cli.create("chat")
	cli.sql("chat", "CREATE TABLE version AS SELECT 1 AS v", "")
	update := func(node string, code int, parts ...string) error {
		psql := databaseCLI{t, r, node}.command("psql chat -- -v VERBOSITY=sqlstate -c", "UPDATE version SET v = v + 1")
		return prints(psql, code, parts...)
	}

	for _, victim := range []string{"Ctrl-C", "standby", "primary"} {
		t.Log(victim)
		r.waitArmed(t)
		primary := r.primary(t)
		standby := cluster.Other(primary)

		// The upgrade publishes the tables, and then waits for this transaction.
		_, open := databaseCLI{t, r, primary}.create("legacy")
		_, err := open.Exec(t.Context(), "BEGIN; SELECT pg_current_xact_id()")
		must(t, err)
		upgrade := r.shimctlCommand(t.Context(), standby,
			"postgres", "upgrade", "--accept-blocked-updates", "--to", fmt.Sprint(targetMajor(t, r)))
		must(t, upgrade.Start())
		const noReplicaIdentity = "55000"
		testenv.Until(t, "updates are blocked", func() bool { return update(primary, 1, noReplicaIdentity) == nil })

		began, killed := time.Now(), ""
		switch victim {
		case "Ctrl-C":
			must(t, upgrade.Process.Signal(os.Interrupt))
		case "standby":
			killed = standby
			must(t, r.KillNode(killed))
		case "primary":
			killed, primary = primary, standby
			must(t, r.KillNode(killed))
		}
		r.eventually(t, "updates resume", func(context.Context) error { return update(primary, 0) })
		t.Logf("updates resumed after %v", time.Since(began).Round(time.Millisecond))
		if err := upgrade.Wait(); err == nil {
			t.Fatal("the interrupted upgrade has succeeded")
		}

		open.Close(t.Context())
		if killed != "" {
			r.start(t, killed)
		}
		r.nothingLeft(t)
	}
}
