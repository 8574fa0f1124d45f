package postmaster

import (
	"slices"
	"strings"
	"testing"
)

func TestFaultsIn_SkipsRoutineLinesAndStatements(t *testing.T) {
	const prefix = "2026-01-02 04:53:16.150 UTC [15156] "
	log := prefix + strings.Join([]string{
		"kineshim@postgres [unknown] FATAL:  the database system is starting up",
		"WARNING:  specified neither primary_conninfo nor restore_command",
		"LOG:  server process (PID 12) was terminated by signal 9: Killed",
		"DETAIL:  Failed process was running: SELECT 'x (PID 1) was terminated by signal'",
		"shop@shop psql STATEMENT:  SELECT ' PANIC:  secret'",
		`PANIC:  could not write to file "pg_wal/xlogtemp.7": No space left on device`,
	}, "\n"+prefix)
	want := []string{"LOG: server process (PID 12) was terminated by signal 9: Killed",
		`PANIC: could not write to file "pg_wal/xlogtemp.7": No space left on device`}
	if got := faultsIn(log); !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
