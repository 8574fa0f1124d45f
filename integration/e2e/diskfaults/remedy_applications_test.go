package diskfaults

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgexec"
	"kineshim/proto"
)

func (r *rig) staysArmed(primary string) {
	r.t.Helper()
	r.armed()
	r.stays(func() string {
		if s := r.status(primary); !s.GetArmed() {
			return "failover is not armed: " + strings.Join(statusText(s), "; ")
		}
		return ""
	})
}

func TestRemedy_ApplicationOfBothCopies(t *testing.T) {
	begin(t, true)
	r, a, _ := remedyRig(t)
	r.setUpBackup(a)

	r.damageBoth(a, r.settledFile(a, shop, "sold_pkey"))
	r.staysArmed(a)
	r.names(a, "sold_pkey", "REINDEX")
	_, err := execute(r.ctx, r.shopDSN(a), "REINDEX INDEX sold_pkey")
	r.must(err)
	r.runVerify(a)
	r.endsHealthy()

	a = r.primary()
	r.damageBoth(a, r.settledFile(a, shop, "sold"))
	r.must(r.follow(a, `backup restore --database \w+ --no-undo`, "replace shop"))
	r.endsHealthy()
}

func TestRemedy_EachCopyHasAnotherDamagedTable(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	r.sql(a, shop, "CREATE TABLE IF NOT EXISTS other AS SELECT generate_series(1, 2000)")
	other, sold := r.settledFile(a, shop, "other"), r.settledFile(a, shop, "sold")
	r.flipByte(a, sold)
	r.flipByte(b, other)
	r.bothFindDamage(a)
	r.advice(a, "emergency.md#the-servers-have-different-damaged-tables")
	dump := strings.NewReplacer(
		"sudo", "PGPASSWORD="+shopPassword, "/var/lib/kineshim", r.DataDir(b), "5433", fmt.Sprint(r.Ports(b).Postgres),
		"TABLE", "sold",
	).Replace(emergencyLines(t, "The servers have different damaged tables", "^    .*")[0])
	r.runAsOwner(r.DataDir(b), dump+"\n"+r.restoreCommand(a, "sold.dump"))
	r.runVerify(a)
	r.endsHealthy()
}

func (r *rig) restoreCommand(primary, dump string) string {
	return "pg_restore --clean -d '" + r.shopDSN(primary) + " sslmode=disable' " + dump
}

func TestRemedy_ReindexFailsAfterATakeover(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	const define = "CREATE OR REPLACE FUNCTION f(int) RETURNS int IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN %s; END'"
	works, fails := fmt.Sprintf(define, "$1"), fmt.Sprintf(define, "$1 / 0")
	_, err := execute(r.ctx, r.shopDSN(a), works, "CREATE INDEX ON sold (f(id))")
	r.must(err)
	file := r.settledFile(a, shop, "sold")
	_, err = execute(r.ctx, r.shopDSN(a), fails)
	r.must(err)
	r.flipByte(a, file)
	r.findsDamage(a)
	r.serves(b)
	r.advice(b, "must first rebuild the indexes .*division by zero")
	r.staysArmed(b)
	_, err = execute(r.ctx, r.shopDSN(b), works)
	r.must(err)
	r.runVerify(b)
	r.endsHealthy()
	if left := r.sql(b, shop, "SELECT indexrelid::regclass FROM pg_index WHERE NOT indisvalid"); len(left) > 0 {
		t.Errorf("the failed attempts have left %q", left)
	}
}

func TestRemedy_TemplateOfBothCopies(t *testing.T) {
	begin(t, true)
	r, a, _ := remedyRig(t)
	const pgProc = "SELECT 'base/' || oid || '/1255' FROM pg_database WHERE datname = 'template0'"
	r.damageBoth(a, r.sql(a, kubernetes, pgProc)[0])
	r.staysArmed(a)
	r.advice(a, "emergency.md#a-template-is-damaged")
	_, err := execute(r.ctx, r.superuserDSN(a, "postgres"), emergencyLines(t, "A template is damaged", "^[A-Z].*;$")...)
	r.must(err)
	r.runVerify(a)
	r.endsHealthy()
	r.sql(r.primary(), kubernetes, "CREATE DATABASE copied LC_CTYPE 'C.UTF-8' TEMPLATE template0")
}

func TestRemedy_OnlyGoodCopyIsSetAside(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	file := r.settledFile(a, shop, "sold")
	// a gets WAL that b lacks, so it can't just follow.
	r.must(r.FreezeKineshim(a))
	r.serves(b)
	r.sql(a, "postgres", "CREATE TABLE IF NOT EXISTS diverged ()")
	r.must(r.KillNode(a))
	r.flipByte(b, file)
	r.findsDamage(b)
	r.must(r.Start(r.ctx, a))
	kept := r.advice(b, `/\S+/pgdata\.kept-\S+`)
	r.staysArmed(b)

	programs, err := pgexec.FindPrograms(r.ctx, "", kept)
	r.must(err)
	work := kept + "/../recovered"
	script := strings.NewReplacer(
		"/usr/lib/postgresql/15/bin", programs.Dir, "/var/lib/kineshim/pgdata.kept-TIME", kept, "/var/tmp/kept", work,
		"TABLE", "sold",
	).Replace(strings.Join(emergencyLines(t, "Dump from a kept directory", "^    .*"), "\n"))
	const stopOnError = "trap 'pg_ctl -D . stop' ERR\n"
	r.runAsOwner(r.DataDir(a), stopOnError+script+"\n"+r.restoreCommand(b, "sold.dump"))
	r.runVerify(b)
	r.must(os.RemoveAll(kept))
	r.endsHealthy()
}

// The recipe is tested as the directory's owner, so the manual must name the package's owner.
func TestKeptDirectoryRecipe_NamesTheServiceUser(t *testing.T) {
	unit, err := os.ReadFile("../../../deploy/systemd/kineshim.service")
	must(t, err)

	user := strings.TrimPrefix(emergencyLines(t, "Dump from a kept directory", `sudo -u \w+`)[0], "sudo -u ")
	if !strings.Contains(string(unit), "\nUser="+user+"\n") {
		t.Errorf("the recipe runs as %s, want the user of kineshim.service", user)
	}
}

// runAsOwner runs a script in a directory, as its owner.
func (r *rig) runAsOwner(dir, script string) {
	r.t.Helper()
	cmd := exec.CommandContext(r.ctx, "bash", "-ec", script)
	cmd.Dir = dir
	if os.Geteuid() == 0 {
		var owner unix.Stat_t
		r.must(unix.Stat(dir, &owner))
		cmd.SysProcAttr = &syscall.SysProcAttr{Credential: &syscall.Credential{Uid: owner.Uid, Gid: owner.Gid}}
	}
	if out, err := cmd.CombinedOutput(); err != nil {
		r.t.Fatalf("%s\n%v: %s", script, err, out)
	}
}

func TestRemedy_StandbyLacksSpaceForItsRepair(t *testing.T) {
	begin(t, true)
	r, leaveFree := smallStandbyRig(t)
	a, b := cluster.A, cluster.B
	// The disk is nearly full below 96 MB, and a clone needs 64 MB more than the data.
	r.sql(a, shop, "CREATE TABLE IF NOT EXISTS large WITH (fillfactor = 10) AS SELECT generate_series(1, 150000)")
	file := r.settledFile(a, shop, "sold")
	leaveFree(130 << 20)
	r.flipByte(b, file)
	r.findsDamage(b)
	r.advice(a, "free some space on "+r.Name(b))
	r.staysArmed(a)
	leaveFree(500 << 20)
	r.endsHealthy()
}

func TestRemedy_CloningStopsOnAFailingDisk(t *testing.T) {
	begin(t, true)
	r, a, b := remedyRig(t)
	file := r.settledFile(a, kubernetes, "pg_description")
	// The disk damages each copy, before the scrub that follows its start.
	r.must(r.Stop(r.ctx, b))
	r.must(r.Start(r.ctx, b))
	var damaged os.FileInfo
	copies := 0
	r.untilStatus(b, "cloning has stopped", func(s *proto.StatusResponse) bool {
		if now, err := os.Stat(filepath.Join(r.pgdata(b), file)); err == nil && !os.SameFile(now, damaged) {
			r.flipByte(b, file)
			damaged = now
			copies++
		}
		return cluster.Self(s).GetIntegrity().GetRepairObstacle() == proto.RepairGaveUp
	})
	if copies != 3 {
		t.Errorf("it stopped after %d clones, want 2", copies-1)
	}
	r.advice(a, "shimctl verify, which allows another attempt")
	r.runVerify(a)
	r.endsHealthy()
	r.compare(a, b)
}
