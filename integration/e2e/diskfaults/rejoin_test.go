package diskfaults

import (
	"bytes"
	"context"
	"os"
	"path/filepath"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// fired reports whether a node has acted on a rule since its log had the given size.
func (r *rig) fired(node, rule string, since int) bool {
	return bytes.Contains(r.readLog(node)[since:], []byte(`"rule":"`+rule+`"`))
}

func (r *rig) readLog(node string) []byte {
	log, err := os.ReadFile(r.LogPath(node))
	r.must(err)
	return log
}

// hideFunction returns a function that damages a stopped node, so that its PostgreSQL starts and
// accepts logins, but lacks a function that each observation calls. Zeros in pg_xact can have that
// effect too.
func (r *rig) hideFunction(primary string) (damage func(node string)) {
	const database = "postgres"
	r.sql(primary, database, "ALTER FUNCTION pg_control_checkpoint() COST 2") // moves it away from the others
	file := r.settledFile(primary, database, "pg_proc")
	page := r.numbers(primary, database, "SELECT "+pageOfRow+" FROM pg_proc WHERE proname = 'pg_control_checkpoint'")[0]

	return func(node string) {
		r.must(overwrite(filepath.Join(r.pgdata(node), file), page*pageBytes, make([]byte, pageBytes)))
	}
}

func TestRejoin_ServerThatFailsOurQueriesIsCloned(t *testing.T) {
	begin(t, true)
	for _, role := range []role{onStandby, onPrimary} {
		t.Run(string(role), func(t *testing.T) {
			r, intact, victim := newRig(t, clusterDir(t)).spend()
			damage := r.hideFunction(intact)
			if role == onPrimary {
				intact, victim = victim, intact
			}

			r.cutPower(cluster.Nodes...)
			damage(victim)
			r.must(r.StartAll(r.ctx))

			r.serves(intact)
			r.untilStatus(victim, victim+" is repaired", func(s *proto.StatusResponse) bool {
				return cluster.Self(s).GetIntegrity().GetRepairedUnixMilli() != 0
			})
			if !bytes.Contains(r.readLog(victim), []byte("pg_control_checkpoint() does not exist")) {
				t.Error("the log doesn't have the observation's error")
			}
			r.armed()

			r.model.history = nil // a jump of the revisions compacts it
			r.must(r.Switchover(r.ctx, victim))
			r.compare(intact, victim)
			r.must(r.amcheck(victim, kubernetes))
		})
	}
}

// The old primary has an application's commit that the standby lacks, but has never acknowledged
// it.
func TestRejoin_OrdinaryFailoverEndsInARewind(t *testing.T) {
	begin(t, true)
	r, a, b := spentRig(t)
	r.settle(a)
	logSize, dsn := len(r.readLog(a)), r.applicationDSN(a, shop)
	_, err := execute(r.ctx, dsn, "CREATE TABLE events (at timestamptz)")
	r.must(err)

	ctx, stop := context.WithCancel(r.ctx)
	var application sync.WaitGroup
	var acknowledged int64
	application.Go(func() {
		for wait.For(ctx, time.Millisecond) {
			if _, err := execute(ctx, dsn, "INSERT INTO events VALUES (now())"); err == nil {
				acknowledged++
			}
		}
	})
	defer stop()

	r.untilTrue(a, shop, "SELECT count(*) > 20 FROM events")
	r.must(r.Signal(a, "walsender", syscall.SIGSTOP))
	r.untilTrue(a, shop, "SELECT count(*) > 0 AND pg_current_wal_flush_lsn() > (SELECT max(sent_lsn) "+
		"FROM pg_stat_replication) FROM pg_stat_activity WHERE wait_event = 'SyncRep' AND datname = current_database()")
	r.cutPower(a)
	stop()
	application.Wait()

	r.serves(b)
	r.must(r.Start(r.ctx, a))
	r.armed()

	rewound, cloned := r.fired(a, "rebuild-by-rewind", logSize), r.fired(a, "rebuild-by-clone", logSize)
	if !rewound || cloned {
		t.Errorf("rewound = %v, cloned = %v; want only a rewind", rewound, cloned)
	}
	if hasLostWrites(r.status(a)) || hasLostWrites(r.status(b)) {
		t.Error("a node reports lost writes")
	}
	if rows := r.numbers(b, shop, "SELECT count(*) FROM events")[0]; rows < acknowledged {
		t.Errorf("%d rows are left; want all %d that were acknowledged", rows, acknowledged)
	}
	r.compare(a, b)
}

// The standby's last observation is older than the writes that a solo primary loses.
func TestRejoin_HungStandbySavesLostWrites(t *testing.T) {
	begin(t, true)
	r, a, b := lostWALRig(t)
	r.must(r.KillNode(cluster.Witness))
	r.solo(a)
	r.settle(a)
	logSize := len(r.readLog(b))

	r.must(r.FreezePostgres(b))
	r.must(r.Signal(b, "walreceiver", syscall.SIGCONT))
	_, damageWAL := r.writeDoomed(a)
	r.cutPower(a)
	damageWAL()
	r.must(r.Start(r.ctx, a))

	r.untilStatus(b, b+" has saved the lost writes", hasLostWrites)
	if !r.fired(b, "restart-unresponsive", logSize) {
		t.Error("the hung PostgreSQL was not restarted")
	}

	r.must(r.Start(r.ctx, cluster.Witness))
	r.armed()
	r.compare(a, b)
}

func (r *rig) untilTrue(node, database, query string) {
	r.t.Helper()
	r.until(query, func() string {
		if r.sql(node, database, query)[0] != "t" {
			return "it is false"
		}
		return ""
	})
}
