package native

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/snapshot"
	"kineshim/kineshim/snapshot/kinedb"
	"kineshim/testkit/pgtest"

	"github.com/google/go-cmp/cmp"
	"github.com/google/go-cmp/cmp/cmpopts"
)

// documentedOptions returns the options in docs/recover/snapshots.md that the pattern's group matches.
func documentedOptions(t *testing.T, pattern string) []string {
	t.Helper()
	doc, err := os.ReadFile("../../docs/recover/snapshots.md")
	if err != nil {
		t.Fatal(err)
	}
	m := regexp.MustCompile(pattern).FindSubmatch(doc)
	if m == nil {
		t.Fatalf("docs/recover/snapshots.md has no command like %s", pattern)
	}
	return strings.Fields(string(m[1]))
}

// dumpAndRestore copies a database with the documented commands, and returns the copy's name.
func dumpAndRestore(t *testing.T, pg *pgtest.Server, database, suffix string) string {
	t.Helper()
	run := func(in []byte, program string, args ...string) []byte {
		cmd, err := pg.Command(program, args...)
		if err != nil {
			t.Fatal(err)
		}
		var stderr bytes.Buffer
		cmd.Stdin, cmd.Stdout, cmd.Stderr = bytes.NewReader(in), nil, &stderr
		out, err := cmd.Output()
		if err != nil {
			t.Fatalf("%s: %v\n%s", program, err, &stderr)
		}
		return out
	}
	copied := database + suffix
	if err := pg.CreateDatabase(copied); err != nil {
		t.Fatal(err)
	}
	options := documentedOptions(t, `pg_dump .* -U kine (.*) kubernetes >`)
	dump := run(nil, "pg_dump", append(options, pg.DSN(database))...)
	run(dump, "pg_restore", append(documentedOptions(t, `pg_restore (.*) -d `), "-d", pg.DSN(copied))...)
	return copied
}

// importFrom reads a database as shimctl import does.
func importFrom(t *testing.T, pg *pgtest.Server, database string) ([]byte, error) {
	t.Helper()
	c, closer, err := kinedb.OpenPostgres(t.Context(), pg.DSN(database), nil)
	if err != nil {
		return nil, err
	}
	var b bytes.Buffer
	err = c.Write(t.Context(), &b)
	return b.Bytes(), errors.Join(err, closer.Close())
}

// expectSameSnapshot compares everything but the time, the origin and the leases' last seconds.
func expectSameSnapshot(t *testing.T, want, got []byte) {
	t.Helper()
	decode := func(b []byte) (all []any) {
		if _, err := snapshot.Verify(bytes.NewReader(b)); err != nil {
			t.Fatal(err)
		}
		r, _ := snapshot.NewReader(bytes.NewReader(b)) // verified
		all = append(all, r.Header())
		for rec, err := r.Next(); err == nil; rec, err = r.Next() {
			all = append(all, rec)
		}
		return all
	}
	if diff := cmp.Diff(decode(want), decode(got), cmpopts.EquateEmpty(),
		cmpopts.IgnoreFields(snapshot.Header{}, "Taken", "Software", "ClusterID"),
		cmpopts.IgnoreFields(snapshot.Record{}, "Offset"),
		cmp.Comparer(func(a, b time.Duration) bool { return (a - b).Abs() < time.Minute })); diff != "" {
		t.Error(diff)
	}
}

// importsItsOwnDump compares a dump with the engine's own snapshot at each stage of a table's life.
func importsItsOwnDump(t *testing.T, pg *pgtest.Server) {
	k := openTestEngine(t, pg, "dumped")
	stage := 0
	check := func() string {
		t.Helper()
		stage++
		copied := dumpAndRestore(t, pg, "dumped", fmt.Sprint(stage))
		got, err := importFrom(t, pg, copied)
		if err != nil {
			t.Fatalf("stage %d: %v", stage, err)
		}
		expectSameSnapshot(t, k.save(), got)
		return copied
	}
	k.put("shares the lease", "1", write(k))
	k.put("/registry/a", "3", 0)
	copied := check()

	// A tombstone without a value, as on a full disk, and a state from before users existed.
	admin := pg.Admin(t, copied)
	tag, err := admin.Exec(t.Context(), `ALTER TABLE kineshim_state DROP COLUMN access;
		UPDATE kine SET created = 1, old_value = NULL WHERE deleted = 1`)
	if err != nil || tag.RowsAffected() != 1 {
		t.Fatal(tag, err)
	}
	got, err := importFrom(t, pg, copied)
	if err != nil {
		t.Fatal(err)
	}
	expectSameSnapshot(t, k.save(), got)
	if _, err := admin.Exec(t.Context(), "DROP TABLE kineshim_lease"); err != nil {
		t.Fatal(err)
	}
	if _, err := importFrom(t, pg, copied); err == nil || !strings.Contains(err.Error(), "the whole schema") {
		t.Errorf("without the leases: %v", err)
	}

	k.restore(got, engine.RestoreOptions{Replace: true})
	check()
	k.pair("one", "four")
	k.drop("two")
	k.session.Forced, k.session.Epoch = true, 2
	k.again()
	k.put("one", "after a fork", 0)
	k.users("secret")
	check()
}
