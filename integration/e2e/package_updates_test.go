package e2e

import (
	"context"
	"encoding/json"
	"fmt"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

// noticedWithin is how soon the status must follow an update, or its remedy.
const noticedWithin = 2 * time.Minute

// updateRig is a cluster whose servers each have a copy of PostgreSQL's files, in bin, lib and extension.
type updateRig struct {
	*rig
	t     *testing.T
	files map[string]string
	cli   databaseCLI
}

func startUpdateRig(t *testing.T) *updateRig {
	testenv.Cluster(t, "cluster-test")
	testenv.Root(t)
	out, err := exec.Command(testenv.Program(t, "pg_config"), "--bindir", "--pkglibdir", "--sharedir").Output()
	must(t, err)
	dirs := strings.Fields(string(out))
	installed := map[string]string{"bin": dirs[0], "lib": dirs[1], "extension": dirs[2] + "/extension"}

	u := &updateRig{t: t, files: map[string]string{}}
	mounts, extra := map[string][]cluster.Mount{}, map[string]string{}
	for _, node := range cluster.DataNodes {
		u.files[node] = sharedDir(t)
		for name, dir := range installed {
			u.change(node, "cp -a "+dir+" "+name)
			mounts[node] = append(mounts[node], cluster.Mount{Source: filepath.Join(u.files[node], name), Target: dir})
		}
		extra[node] = fmt.Sprintf("applications: {listen: ['%s'], accept_plain_text: true}\n", testenv.Address(t))
	}

	u.rig, _ = ownCluster(t, func(o *cluster.Options) { o.Mounts, o.Extra = mounts, extra })
	u.cli = databaseCLI{t, u.rig, cluster.A}
	return u
}

// change runs a script in a server's copy of the files.
func (u *updateRig) change(node, script string) {
	u.t.Helper()
	cmd := exec.Command("sh", "-ec", script)
	cmd.Dir = u.files[node]
	must(u.t, prints(cmd, 0))
}

// await waits until both servers report all of that.
func (u *updateRig) await(all ...cluster.Check) {
	u.t.Helper()
	ctx, cancel := context.WithTimeout(u.t.Context(), noticedWithin)
	defer cancel()

	for _, node := range cluster.DataNodes {
		for _, check := range all {
			must(u.t, u.WaitStatus(ctx, node, "the status of "+node+" is as expected", check))
		}
	}
}

func (u *updateRig) restartBoth() {
	u.t.Helper()
	primary := u.primary(u.t)
	for _, node := range []string{cluster.Other(primary), primary} {
		must(u.t, u.Stop(u.t.Context(), node))
		u.start(u.t, node)
		u.waitArmed(u.t)
	}
}

// doctorSteps returns the remedy of doctor's warning about PostgreSQL that contains the text.
func (u *updateRig) doctorSteps(text string) string {
	u.t.Helper()
	cmd := u.shimctlCommand(u.t.Context(), cluster.A, "doctor", "-o", "json", "--config", u.configFile(cluster.A))
	out, _ := cmd.Output() // other checks may fail
	var report struct {
		Findings []struct {
			Check, Level, Found string
			Do                  []string
		}
	}
	must(u.t, json.Unmarshal(out, &report))

	for _, f := range report.Findings {
		if f.Check == "postgresql" && f.Level == "warn" && strings.Contains(f.Found, text) {
			return strings.Join(f.Do, "\n")
		}
	}
	u.t.Fatalf("doctor has no warning with %q: %s", text, out)
	return ""
}

// follow runs the database command in a remedy, with the lines after it as its input.
func (u *updateRig) follow(remedy string) {
	u.t.Helper()
	m := regexp.MustCompile(`sudo shimctl database (.*)((?s).*)`).FindStringSubmatch(remedy)
	if m == nil {
		u.t.Fatalf("no command in %q", remedy)
	}
	u.cli.run(m[1], m[2], 0)
}

func TestPackageUpdates_ReplacedFiles(t *testing.T) {
	const a, b = cluster.A, cluster.B
	u := startUpdateRig(t)
	_, session := u.cli.create("notes --extension hstore")
	_, err := session.Exec(t.Context(), `SELECT 'a=>1'::hstore`)
	must(t, err)
	primary := u.primary(t)
	standby := cluster.Other(primary)
	u.await(cluster.Passing(healthcode.RestartNeeded, a), cluster.Passing(healthcode.RestartNeeded, b))

	t.Log("a library that only one session has loaded is replaced, and the standby's program is removed")
	u.change(primary, "cp -p lib/hstore.so lib/new; mv lib/new lib/hstore.so")
	u.change(standby, "cp -p bin/postgres bin/new; rm bin/postgres")
	u.await(cluster.Failing(healthcode.RestartNeeded, primary), cluster.Failing(healthcode.PackageMissing, standby))
	u.doctorSteps("hstore.so")

	status, err := u.Status(t.Context(), standby)
	must(t, err)
	if c := cluster.Condition(status, healthcode.RestartNeeded, standby); c.Fails() {
		t.Errorf("the status asks for a restart that would fail: %+v", c)
	}

	t.Log("the program is installed again")
	u.change(standby, "mv bin/new bin/postgres")
	u.await(cluster.Failing(healthcode.RestartNeeded, standby), cluster.Passing(healthcode.PackageMissing, standby))

	u.restartBoth()
	u.await(cluster.Passing(healthcode.RestartNeeded, a), cluster.Passing(healthcode.RestartNeeded, b))
}

func TestPackageUpdates_ExtensionsAndCollations(t *testing.T) {
	const a = cluster.A
	u := startUpdateRig(t)
	u.cli.create("photos --extension earthdistance")

	// cube isn't listed, but earthdistance requires it. The second update replaces a listed version.
	for _, version := range []string{"8.0", "9.0"} {
		for _, node := range cluster.DataNodes {
			u.change(node, `cd extension; new=`+version+`; for name in cube earthdistance; do
				old=$(grep default_version $name.control | cut -d "'" -f 2)
				echo 'SELECT 1;' >$name--$old--$new.sql
				sed -i "/default_version/s/$old/$new/" $name.control
			done`)
		}
		u.restartBoth()
		u.await(cluster.Failing(healthcode.ExtensionOutdated, ""))

		status, err := u.Status(t.Context(), a)
		must(t, err)
		u.follow(cluster.Condition(status, healthcode.ExtensionOutdated, "").Remedy[0])

		// Immich runs such an update at its start, which only succeeds if there is nothing to do.
		u.cli.sql("photos", `ALTER EXTENSION earthdistance UPDATE;
			SELECT count(*) FROM pg_extension WHERE extversion = '`+version+`'`, "2")
	}

	u.await(cluster.Passing(healthcode.ExtensionOutdated, ""))

	u.requireRebuildAfterCollationChange("photos")
}

// requireRebuildAfterCollationChange lets a server take over that has another version of a collation.
func (u *updateRig) requireRebuildAfterCollationChange(database string) {
	t := u.t
	// A session that didn't wait for the rebuild would have the time to see the old version.
	u.cli.sql(database, `CREATE COLLATION german (provider = icu, locale = 'de', version = '1');
		CREATE FUNCTION slow(text) RETURNS text IMMUTABLE LANGUAGE plpgsql
			AS 'BEGIN PERFORM pg_sleep(3); RETURN $1; END';
		CREATE TABLE albums (title text COLLATE german); INSERT INTO albums VALUES ('a');
		CREATE INDEX ON albums (slow(title))`, "")

	standby := cluster.Other(u.primary(t))
	must(t, u.Stop(t.Context(), standby))
	u.start(t, standby)
	u.waitArmed(t)
	u.await(cluster.Failing(healthcode.CollationChanged, standby))

	must(t, prints(u.shimctlCommand(t.Context(), standby, "promote", standby), 0))
	const isCurrent = `SELECT collversion = pg_collation_actual_version(oid) FROM pg_collation WHERE collname = 'german'`
	var answer []byte
	u.eventually(t, "the first session", func(context.Context) (err error) {
		answer, err = databaseCLI{t, u.rig, standby}.command("psql "+database+" -- -XqAtc", isCurrent).Output()
		return err
	})
	if string(answer) != "t\n" {
		t.Errorf("the first session finds the version current: %q; want t", answer)
	}

	u.await(cluster.Passing(healthcode.CollationChanged, cluster.A),
		cluster.Passing(healthcode.CollationChanged, cluster.B))
}
