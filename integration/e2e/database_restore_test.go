package e2e

import (
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// unrestorableIndex can only be created under the database's own name, so a restore stops before the exchange.
const unrestorableIndex = `CREATE FUNCTION picky(n int) RETURNS int IMMUTABLE LANGUAGE sql
	AS 'SELECT n / (current_database() = ''shop'')::int';
CREATE INDEX picky ON t (picky(n))`

func TestDatabaseRestore_PrintedTimesSelectTheirDumps(t *testing.T) {
	r, primary, _ := startDatabaseCLI(t)
	l := &lifetime{rig: r, t: t}
	primary.create("shop")
	l.run(primary.node, "backup setup --same-disk "+filepath.Join(sharedDir(t), "backup"), 0)
	primary.sql("shop", "CREATE TABLE t (n int); INSERT INTO t VALUES (1); "+unrestorableIndex, "")
	l.run(primary.node, "backup now", 0)
	listed := primary.list().Find("shop").GetLastBackup()
	l.run(primary.node, "backup restore --database shop --as listed --at "+listed, 1, "picky")
	primary.sql("listed", "SELECT count(*) FROM t", "1")
	primary.sql("shop", "DELETE FROM t", "")

	// restore returns the first --at that the command prints.
	restore := func(flags string, code int, says string) string {
		t.Helper()
		args := strings.Fields("backup restore --yes --database shop " + flags)
		cmd := r.shimctlCommand(t.Context(), primary.node, args...)
		out, err := cmd.CombinedOutput()
		if cmd.ProcessState.ExitCode() != code || !strings.Contains(string(out), says) {
			t.Fatalf("%q: %v; want exit code %d and %q in:\n%s", args, err, code, says, out)
		}
		return regexp.MustCompile(`--at \S+`).FindString(string(out))
	}
	restore("", 1, "add --allow-partial")
	beforeThatRestore := restore("--allow-partial", 5, "unfinished restore")

	undo := restore("--allow-partial "+beforeThatRestore, 1, "To undo this restore")
	primary.sql("shop", "SELECT count(*) FROM t", "1")

	restore(undo, 0, "Restored the database")
	primary.sql("shop", "SELECT count(*) FROM t", "0")
}
