package pgexec

import (
	"errors"
	"fmt"
	"syscall"
	"testing"

	"github.com/google/go-cmp/cmp"

	"kineshim/postgres"
)

func TestParseProgress(t *testing.T) {
	var seen []string
	l := &Lines{OnLine: func(s string) { seen = append(seen, s) }}
	for _, part := range []string{"   10/20 kB (50%), 0/1", " tablespace\r", "done\nla", "st"} {
		l.Write([]byte(part))
	}
	l.flush()
	if diff := cmp.Diff([]string{"10/20 kB (50%), 0/1 tablespace", "done", "last"}, seen); diff != "" {
		t.Error(diff)
	}
	if done, total, ok := ParseKilobytes(seen[0]); done != 10<<10 || total != 20<<10 || !ok {
		t.Errorf("parsed %d of %d (%v)", done, total, ok)
	}
	if _, _, ok := ParseKilobytes("done"); ok {
		t.Error("a line without progress was parsed")
	}
}

// The messages are PostgreSQL's own, on a machine without what they name.
func TestExplainFailure_RecognizesResourceErrors(t *testing.T) {
	for message, want := range map[string]bool{
		`FATAL:  could not write lock file "postmaster.pid": No space left on device`:                            true,
		`LOG:  could not write file "postmaster.opts": No space left on device`:                                  true,
		`FATAL:  could not resize shared memory segment "/PostgreSQL.7" to 26976 bytes: No space left on device`: true,
		`FATAL:  could not map anonymous shared memory: Cannot allocate memory`:                                  true,
		`FATAL:  could not create lock file "postmaster.pid": Read-only file system`:                             true,
		`FATAL:  insufficient file descriptors available to start server process`:                                true,
		`LOG:  could not fork startup process: Resource temporarily unavailable`:                                 true,
		`LOG:  startup process (PID 4711) was terminated by signal 9: Killed`:                                    true,
		fmt.Sprint("write postgresql.conf: ", syscall.ENOSPC):                                                    true,
		fmt.Sprint("write postgresql.conf: ", syscall.EDQUOT):                                                    true,
		`FATAL:  out of memory`:                                                                                  true,
		`FATAL:  could not write init file`:                                                                      true,
		`FATAL:  invalid memory alloc request size 4294967295`:                                                   false,
		`PANIC:  could not locate a valid checkpoint record`:                                                     false,
		`FATAL:  could not open file "global/pg_filenode.map": No such file or directory`:                        false,
		`FATAL:  could not read file "pg_wal/000000010000000000000001": Input/output error`:                      false,
		`no session yet (dial unix /s/.s.PGSQL.1: connect: resource temporarily unavailable): deadline exceeded`: false,
	} {
		if got := errors.Is(ExplainFailure(errors.New(message)), postgres.ErrNoResources); got != want {
			t.Errorf("%s: %v", message, got)
		}
	}
}
