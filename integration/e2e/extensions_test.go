package e2e

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/config"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// removablePackages returns mounts with a locale and pg_stat_statements, and a function that installs or removes both.
func removablePackages(t *testing.T) (mounts []cluster.Mount, install func(bool)) {
	out, err := exec.Command(testenv.Program(t, "pg_config"), "--pkglibdir").Output()
	must(t, err)
	libraries := strings.TrimSpace(string(out))
	dir := sharedDir(t)
	script := `cd "$1"; mkdir lib locale; cp "$2"/*.so lib; cp -r /usr/lib/locale/C.utf8 locale
		cp -r locale/C.utf8 locale/xx_XX.utf8`
	must(t, prints(exec.Command("sh", "-ec", script, "sh", dir, libraries), 0))
	mounts = []cluster.Mount{
		{Source: dir + "/lib", Target: libraries}, {Source: dir + "/locale", Target: "/usr/lib/locale"},
	}
	return mounts, func(install bool) {
		for _, file := range []string{"lib/pg_stat_statements.so", "locale/xx_XX.utf8"} {
			from, to := filepath.Join(dir, file), filepath.Join(dir, filepath.Base(file))
			if install {
				from, to = to, from
			}
			must(t, os.Rename(from, to))
		}
	}
}

func TestExtensions_MissingPackagesStopNothingElse(t *testing.T) {
	testenv.Cluster(t, "cluster-test")
	testenv.Root(t)
	section := func(address, databases string) string {
		return fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true, databases: [%s]}\n", address, databases)
	}
	const a, b = cluster.A, cluster.B
	complete, _ := removablePackages(t)
	removable, install := removablePackages(t)
	r, ctx := ownCluster(t, func(o *cluster.Options) {
		o.Mounts = map[string][]cluster.Mount{a: complete, b: removable}
		o.Extra = map[string]string{a: section(testenv.Address(t), ""), b: section(testenv.Address(t), "")}
		stray := []string{"PGPASSWORD=wrong", "PGSERVICE=absent", "PGOPTIONS=-c absent=1", "PGCONNECT_TIMEOUT=x"}
		o.Env = map[string][]string{a: stray, b: stray}
	})
	shows := func(parts ...string) {
		t.Helper()
		r.eventually(t, "the status", func(ctx context.Context) error {
			return prints(r.shimctlCommand(ctx, a, "status"), 0, parts...)
		})
	}
	run := func(node, database, sql string) {
		t.Helper()
		r.eventually(t, sql, func(ctx context.Context) error {
			conn, err := pgx.Connect(ctx, fmt.Sprintf("host=%s/sock port=%d dbname=%s user=%[3]s password='%s'",
				r.DataDir(node), cmp.Or(r.Ports(node).Postgres, config.DefaultPostgresPort), database, clerkPassword))
			if err != nil {
				return err
			}
			defer conn.Close(ctx)
			_, err = conn.Exec(ctx, sql)
			return err
		})
	}
	password := secretFile(t, clerkPassword)
	shop := "{name: shop, locale: xx_XX.UTF-8, extensions: [pg_stat_statements], password_file: " + password + "}"
	geo := "{name: geo, extensions: [earthdistance], password_file: " + password + "}"
	address := testenv.Address(t)
	missing := []string{"locale xx_XX.UTF-8 is not installed", "pg_stat_statements.so is missing"}
	restart := func(node string) {
		must(t, r.Stop(ctx, node))
		must(t, r.Start(ctx, node))
		must(t, r.WaitArmed(ctx))
	}

	install(false)
	r.setSettings(t, a, section(address, shop), 1, append(missing, "invalid on b")...)
	install(true)
	r.setSettings(t, a, section(address, shop), 0)
	shows("preload pg_stat_statements")
	run(a, "shop", `CREATE TABLE sold AS SELECT 1`)

	t.Log("the standby is replaced by a minimal installation")
	install(false)
	must(t, r.Stop(ctx, b))
	joined := r.replaceWithToken(t, a, b, "node", "replace", b, "--out", filepath.Join(t.TempDir(), "b.json"))
	if !strings.Contains(joined, missing[0]) || !strings.Contains(joined, missing[1]) {
		t.Errorf("join: %s", joined)
	}
	must(t, r.WaitArmed(ctx))
	shows(missing...)
	must(t, r.Switchover(ctx, b))
	r.setSettings(t, b, section(address, shop+", "+geo), 0)
	run(b, "geo", `CREATE TABLE places AS SELECT 1 AS id, ll_to_earth(1, 2); ALTER TABLE places ADD PRIMARY KEY (id)`)
	install(true)
	restart(b)
	restart(a)
	run(b, "shop", `TABLE pg_stat_statements; ALTER TABLE sold REPLICA IDENTITY FULL`)
	status, err := r.Status(ctx, b)
	must(t, err)
	for _, node := range cluster.DataNodes {
		if c := cluster.Condition(status, healthcode.PackageMissing, node); c.Fails() {
			t.Errorf("after the remedy: %v", c)
		}
	}

	t.Log("an upgrade of PostgreSQL")
	if result, err := r.upgrade(ctx, a, targetMajor(t, r), func(string) {}); !result.GetDone() {
		t.Fatalf("upgrade: %v, %v", result, err)
	}
	must(t, r.WaitArmed(ctx))
	run(r.primary(t), "shop", `TABLE pg_stat_statements`)

	t.Log("a recovery on minimal installations")
	destination := filepath.Join(sharedDir(t), "backup")
	out, err := r.shimctlCommand(ctx, a, "backup", "setup", destination, "--same-disk").CombinedOutput()
	if err != nil {
		t.Fatalf("backup setup: %v: %s", err, out)
	}
	must(t, r.StopAll(ctx))
	install(false)
	r = newRig(t, func(o *cluster.Options) {
		key := secretFile(t, regexp.MustCompile(`AGE-SECRET-KEY-1\w+`).FindString(string(out)))
		o.Network = cluster.Loopback()
		o.Mounts = map[string][]cluster.Mount{a: removable, b: removable}
		o.InitFlags = []string{"--from", destination, "--recovery-key-file", key}
	})
	defer r.destroy()
	run(a, "geo", `SELECT 1 / count(*) FROM places`)
	install(true)
	must(t, r.Stop(ctx, b)) // on one machine, both would need the same port
	must(t, r.Stop(ctx, a))
	must(t, r.Start(ctx, a))
	run(a, "shop", `SELECT 1 / count(*) FROM sold`)
}
