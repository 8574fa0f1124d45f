package postmaster_test

import (
	"errors"
	"io/fs"
	"os"
	"strings"
	"testing"

	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/postmaster"
	"kineshim/testkit/testenv"
)

// PostgreSQL can still answer reads on a full disk.
func TestLog_IsTruncatedOnFullDisk(t *testing.T) {
	s := NewNode(t, testenv.Port(t), 1)
	Check(t, "log", os.WriteFile(s.Process.LogPath(), nil, 0o600))
	Check(t, "log", os.Truncate(s.Process.LogPath(), postmaster.MaxLogBytes+1))
	OnFullDisk(t, func() {
		f, err := s.Process.OpenLog()
		Check(t, "open the log for PostgreSQL", err)
		Check(t, "close", f.Close())
	})
	if fi, err := os.Stat(s.Process.LogPath()); err != nil || fi.Size() != 0 {
		t.Errorf("the log was not truncated: %v, %v", fi, err)
	}
	if fi, err := os.Stat(s.Process.LogPath() + ".1"); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("a partial copy remains: %d bytes, %v", fi.Size(), err)
	}
}

func TestLog_ExtractsFatalMessages(t *testing.T) {
	const (
		at       = "2026-01-02 03:04:05.678 UTC [7] "
		starting = at + "kineshim@postgres FATAL:  the database system is starting up\n"
		bad      = at + "FATAL:  could not open directory \"x\"\n"
		detail   = at + "DETAIL:  It is not there.\n"
		hint     = at + "HINT:  Make it.\n"
		rest     = at + "LOG:  startup process (PID 8) exited with exit code 1\n" + at + "LOG:  aborting startup due to " +
			"startup process failure\n"
	)
	trim := func(s string) string { return strings.ReplaceAll(strings.TrimSpace(s), "\n", "; ") }
	for name, c := range map[string]struct{ log, want string }{
		"with details": {
			starting + bad + detail + hint + strings.Repeat(starting, 9) + strings.Repeat(rest, 4), trim(bad + detail + hint),
		},
		"nothing fatal":     {rest + starting, trim(rest + starting)},
		"details of others": {bad + rest + detail, trim(bad)},
		"a panic":           {at + "PANIC:  could not write\n" + rest, at + "PANIC:  could not write"},
		"nothing":           {"", ""},
	} {
		if got := postmaster.FailureIn(c.log); got != c.want {
			t.Errorf("%s:\ngot  %q\nwant %q", name, got, c.want)
		}
	}
}

func TestLog_RotatesAtStart(t *testing.T) {
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "big log", os.WriteFile(a.Process.LogPath(), make([]byte, postmaster.MaxLogBytes+1), 0o600))
	Check(t, "start", a.Start(ctx, nil))
	fi, err := os.Stat(a.Process.LogPath() + ".1")
	Check(t, "rotated log", err)
	if fi.Size() != postmaster.MaxLogBytes+1 ||
		!strings.Contains(ReadAll(t, a.Process.LogPath()), "entering standby mode") {
		t.Error("the log was not rotated")
	}
}

func TestLog_SearchFailsAfterRotation(t *testing.T) {
	const message = "consistent recovery state reached"
	ctx := Context(t)
	a := NewNode(t, testenv.Port(t), 1).WithData(ctx)
	Check(t, "start", a.Start(ctx, nil))
	if found, err := a.Process.HasLogged(message); !found || err != nil {
		t.Errorf("before the rotation: %t, %v", found, err)
	}
	Check(t, "big log", os.Truncate(a.Process.LogPath(), postmaster.MaxLogBytes+1))
	Check(t, "rotate", a.Process.RotateLog())
	if found, err := a.Process.HasLogged(message); err == nil {
		t.Errorf("after the rotation: %t, and no error", found)
	}
}
