package lab

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
)

const (
	// certificateLife is the shortest lifetime that the configuration allows.
	certificateLife = time.Minute
	// clonedWithin is how long a standby may take to detect that it can't follow, and to be cloned
	// from a small database.
	clonedWithin = 40 * time.Second
)

var dataRows = []Row{
	{"43", "B's data directory lost", "re-clone by itself", soloA, func(t *Trial) {
		began := t.Fault("wipe", t.B)
		t.solo(t.A)
		t.Heal("wipe", t.B)
		t.armedWith(t.A)
		t.PauseAtMost(began, stallAtMost)
	}},
	{"44", "A's data directory lost", "promote B; A re-clones", "B", func(t *Trial) {
		began := t.Do("remove A's data while PostgreSQL runs, like a mistyped command", func() error {
			return os.RemoveAll(t.pgdata(t.A))
		})
		t.Serves(t.B)
		t.PauseAtMost(began, probedAtMost)
		t.armedWith(t.B)
	}},
	{"45", "checksum failure in A's table", "alarm, switch over, re-clone A", "B", tableDamaged},
	{"46", "replication slot lost", "re-clone B; A's disk never fills because of B", soloA, func(t *Trial) {
		t.PowerOff(t.B)
		t.solo(t.A)
		t.Logf("A writes 256 MB of WAL")
		for range 16 {
			t.query(t.A, "SELECT pg_logical_emit_message(false, 'lab', repeat('x', 16 << 20))")
			t.query(t.A, "CHECKPOINT")
		}
		if status := t.query(t.A,
			"SELECT wal_status FROM pg_replication_slots WHERE slot_name = 'kineshim_standby'"); status != "lost" {
			t.Fatalf("the slot is %q: it has to be lost for this row to mean anything", status)
		}
		const atMost = 64 /* the slot */ + 64 /* max_wal_size */ + 3*16
		if kept := int(t.number(t.A, "SELECT sum(size)::bigint FROM pg_ls_waldir()")) >> 20; kept > atMost {
			t.Failf("A keeps %d MB of WAL for B, want at most %d", kept, atMost)
		}
		back := time.Now()
		t.PowerOn(t.B)
		t.Armed()
		if took := time.Since(back); took > clonedWithin {
			t.Failf("B was armed after %s: it retried steps that cannot succeed", took.Round(time.Second))
		}
		if t.lastLine(t.B, `"action":"clone"`) == "" {
			t.Failf("B is armed, but its log doesn't show that it was cloned")
		}
		t.OnlyServes(t.A, time.Second)
	}},
	// Each member's certificate expires in turn.
	{"47", "certificates expired", "warned 30 days before; renewed by any live node", "A", func(t *Trial) {
		t.PowerOff(t.B)
		t.Logf("A renews its own and W's; B's expires")
		t.OnlyServes(t.A, certificateLife+10*time.Second)
		for node, says := range map[string]string{t.A: "this node's certificate was renewed",
			t.W: "this voter's certificate was renewed"} {
			if t.lastLine(node, says) == "" {
				t.Failf("%s does not log: %s", node, says)
			}
		}
		t.PowerOn(t.B)
		t.Armed()

		t.PowerOff(t.W)
		t.untilStatus(t.A, "A warns of W's certificate", certificateLife+serveWithin,
			cluster.HealthSays(t.W, "its certificate expired on"))
		t.PowerOn(t.W)
		t.Logf("W is rejected: its certificate has expired")
		t.OnlyServes(t.A, aWhile)
		t.Replace(t.W)
		t.armedWith(t.A)
	}},
	{"48", "version skew between nodes", "unknown Raft commands refused, not guessed", "A", nil},
	{"76", "B's WAL files are empty after a power cut", "detected within seconds, cloned", "A", walEmpty},
	{"77", "a setting that a standby can't start or replay with, on one node, then on both",
		"fixed before it matters; never paired with a standby that can't be promoted", aOrB, settingsDiffer},
}

// damagedTable belongs to the lab, so nothing else reads it.
const damagedTable = "lab_damaged"

func tableDamaged(t *Trial) {
	t.query(t.A, "CREATE TABLE IF NOT EXISTS "+damagedTable+" AS SELECT generate_series(1, 10000) AS n")
	// Otherwise autovacuum or a scrub may set hint bits later, and replay loads those pages into A's buffers.
	t.query(t.A, "VACUUM (FREEZE, ANALYZE) "+damagedTable)
	t.query(t.A, "CHECKPOINT")
	t.emptyBuffers()
	a, b := t.A, t.B
	path := filepath.Join(t.pgdata(a), t.query(a, "SELECT pg_relation_filepath('"+damagedTable+"')"))
	began := t.Do("a page of the table "+damagedTable+" of "+a+" is damaged", func() error {
		f, err := os.OpenFile(path, os.O_RDWR, 0)
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = f.WriteAt([]byte("damaged"), 2*8192+4000)
		return err
	})
	n, err := t.SQL(a, "SELECT sum(n) FROM "+damagedTable)
	t.Logf("a query reads it: %q, %v", n, err)
	if err == nil {
		t.Fatalf("the damaged page was readable, so the row tests nothing")
	}
	t.Serves(b)
	t.PauseAtMost(began, stallAtMost)
	t.untilStatus(a, a+" is cloned", armWithin, func(s *proto.StatusResponse) string {
		if st := cluster.Self(s); st.GetDataDamaged() || !st.GetDataComplete() {
			return fmt.Sprint("it has not all data: ", st.GetDiskTrouble())
		}
		return ""
	})
	t.Armed()
	if got := t.metric(a, "kineshim_postgres_damage_found_total"); got != 1 {
		t.Failf("the metrics of %s report %v findings of damage", a, got)
	}
	if got := t.query(a, "SELECT sum(n) FROM "+damagedTable); got != "50005000" {
		t.Failf("the table of %s after the clone: %s", a, got)
	}
	t.query(b, "DROP TABLE "+damagedTable)
}

// emptyBuffers restarts A's PostgreSQL from a crash, and makes A the primary again.
func (t *Trial) emptyBuffers() {
	t.Fault("kill-backend", t.A)
	t.Serves(t.B)
	t.Armed()
	t.switchTo(t.A)
}

// walEmpty leaves B's WAL files empty, as after a power cut before the disk had written them.
func walEmpty(t *Trial) {
	t.Fault("kill-node", t.B)
	files, err := filepath.Glob(filepath.Join(t.pgdata(t.B), "pg_wal", "0*"))
	if err != nil || len(files) == 0 {
		t.Fatalf("%d WAL files, %v", len(files), err)
	}
	for _, f := range files {
		t.Do("empty "+f, func() error { return os.Truncate(f, 0) })
	}
	t.solo(t.A)
	t.Heal("kill-node", t.B)
	t.armedWith(t.A)
}

// settingsDiffer: a standby neither starts nor replays with a lower max_connections than its
// primary had.
func settingsDiffer(t *Trial) {
	t.restartWith(t.A, 300)
	t.AnyServes()
	t.Armed()
	t.switchTo(t.A) // b now follows a primary that has more
	t.restartWith(t.A, 100)
	t.restartWith(t.B, 100)
	t.AnyServes()
	t.Armed()
}

// restartWith restarts the node with another max_connections.
func (t *Trial) restartWith(node string, connections int) {
	path := filepath.Join(t.Dir(), node+".yaml")
	t.Do(fmt.Sprintf("set max_connections: %d on %s", connections, node), func() error {
		b, err := os.ReadFile(path)
		if err != nil {
			return err
		}
		kept, _, _ := strings.Cut(string(b), "postgres: {settings:")
		text := fmt.Sprintf("%spostgres: {settings: {max_connections: %d}}\n", kept, connections)
		return os.WriteFile(path, []byte(text), 0o644)
	})
	t.restart(node)
}
