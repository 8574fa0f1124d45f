package pgserver_test

import (
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"testing"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	. "kineshim/postgres/pgfixture"
	"kineshim/testkit/pgtest"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// linked returns a directory of links to the programs in dir, which a test may remove.
func linked(t *testing.T, dir string) string {
	t.Helper()
	links := TempDir(t)
	for _, name := range pgexec.Required {
		Check(t, "link", os.Symlink(filepath.Join(dir, name), filepath.Join(links, name)))
	}
	return links
}

func usualPrograms(t *testing.T) string {
	t.Helper()
	dir, err := pgexec.FindBinDir("", "/nonexistent")
	Check(t, "programs", err)
	return dir
}

// The new modules may call functions that the running server lacks.
func TestServer_SurvivesPackageUpgrade(t *testing.T) {
	testenv.Slow(t, "copies and starts PostgreSQL")
	pgtest.Require(t)
	ctx := Context(t)
	files, err := pgtest.CopyAt(usualPrograms(t), TempDir(t))
	Check(t, "copy PostgreSQL", err)
	Check(t, "copy PostgreSQL", files.Make())
	a, b := Pair(t, ctx, func(c *postgres.Config) { c.BinDir = files.Programs })
	Check(t, "upgrade", files.Upgrade())
	const write = `CREATE TABLE IF NOT EXISTS t (n int); DO $$ BEGIN INSERT INTO t VALUES (1); END $$`

	a.SQL(ctx, write)
	_, err = b.Freeze(ctx)
	Check(t, "end the walreceiver", err)
	Check(t, "begin another", b.Follow(ctx))
	b.AwaitStreaming(ctx)
	a.SQL(ctx, write)
	if found := b.MustProcesses(); len(found) < 3 {
		t.Errorf("only %d of the standby's processes are found", len(found))
	}
	Check(t, "stop the primary", a.StopImmediate(ctx))
	b.MakePrimary(ctx, 2)
	b.SQL(ctx, write)
	if n := b.Value(ctx, `SELECT count(*) FROM t`); n != "3" {
		t.Errorf("%s rows, want 3", n)
	}
	Check(t, "the upgrade ends", files.Finish())
	Check(t, "start the old primary", a.Start(ctx, nil))
}

func TestStart_BrokenProgramsAreNotDataError(t *testing.T) {
	pgbin.Require(t)
	ctx := Context(t)
	programs := linked(t, usualPrograms(t))
	n := NewNode(t, testenv.Port(t), 1, func(c *postgres.Config) { c.BinDir = programs }).WithData(ctx)
	const linker = "#!/bin/sh\necho \"$0: error while loading shared libraries: libssl.so.3: " +
		"cannot open shared object file\" >&2\nexit 127\n"
	for name, damage := range map[string]func(path string) error{
		"missing":             func(string) error { return nil },
		"without its library": func(path string) error { return os.WriteFile(path, []byte(linker), 0o755) },
		"half written":        func(path string) error { return os.WriteFile(path, []byte("\x7fELF"), 0o755) },
		"not executable":      func(path string) error { return os.WriteFile(path, []byte(linker), 0o600) },
		"a dangling link":     func(path string) error { return os.Symlink("/nonexistent", path) },
	} {
		for _, program := range []string{"pg_controldata", "postgres"} {
			path := filepath.Join(programs, program)
			Check(t, "take it away", os.Rename(path, path+".away"))
			Check(t, "damage", damage(path))
			if err := n.Start(ctx, nil); !errors.Is(err, postgres.ErrPrograms) || errors.Is(err, postgres.ErrDataIncomplete) {
				t.Errorf("start, %s %s: %v", program, name, err)
			}
			if _, err := n.Inspect(ctx); errors.Is(err, postgres.ErrPrograms) != (program == "pg_controldata") {
				t.Errorf("inspect, %s %s: %v", program, name, err)
			}
			Check(t, "bring it back", os.Rename(path+".away", path))
		}
	}
	Check(t, "start", n.Start(ctx, nil))
}

func TestRewind_MissingProgramKeepsData(t *testing.T) {
	ctx := Context(t)
	a, b := Pair(t, ctx)
	FailOverWithTail(t, ctx, a, b)
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "stop a", a.StopFast(ctx))
	before, err := a.Inspect(ctx)
	Check(t, "inspect", err)

	usual := a.Config.BinDir
	a.Config.BinDir = linked(t, usual)
	path := filepath.Join(a.Config.BinDir, "pg_rewind")
	Check(t, "take it away", os.Remove(path))
	Check(t, "last",
		os.WriteFile(path, []byte("#!/bin/sh\nmv \"$0\" \"$0.away\"\nexec "+usual+"/pg_rewind \"$@\"\n"), 0o755))
	Check(t, "mode", os.Chmod(a.Config.BinDir, 0o777))
	if err := a.Rewind(ctx, nil); !errors.Is(err, postgres.ErrPrograms) {
		t.Errorf("rewind without its program: %v", err)
	}
	after, err := a.Inspect(ctx)
	Check(t, "inspect", err)
	if !reflect.DeepEqual(after, before) || !after.Complete || after.Promotion.Epoch == 0 {
		t.Errorf("the data was %+v and are %+v", before, after)
	}
	a.Config.BinDir = usual
	Check(t, "rewind", a.Rewind(ctx, nil))
	Check(t, "start a", a.Start(ctx, nil))
	Check(t, "follow", a.Follow(ctx))
	CheckRejoined(t, ctx, a, b)
}
