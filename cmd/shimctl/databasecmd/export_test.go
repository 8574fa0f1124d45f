package databasecmd

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	. "kineshim/cmd/shimctl/internal/clitest"
	"kineshim/postgres/pgexec"
	"kineshim/proto"
	"kineshim/testkit/pgtest/pgbin"
	"kineshim/testkit/testenv"
)

// dirWithDump returns a directory with a pg_dump that prints the message and fails.
func dirWithDump(t *testing.T, message string) string {
	dir := t.TempDir()
	script := "#!/bin/sh\necho " + message + " >&2; exit 1\n"
	if err := os.WriteFile(filepath.Join(dir, "pg_dump"), []byte(script), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chmod(filepath.Dir(dir), 0o755); err != nil { // any user may run it
		t.Fatal(err)
	}
	return dir
}

func TestExport_UsesServersOwnProgram(t *testing.T) {
	pgbin.Require(t)
	installed, err := pgexec.FindPrograms(t.Context(), "", t.TempDir())
	if err != nil || !strings.HasPrefix(installed.Dir, "/usr/") {
		testenv.Lacks(t, "a packaged PostgreSQL: %v", err)
	}
	t.Setenv("PATH", dirWithDump(t, "from PATH"))
	defer func(path string) { configFile = path }(configFile)

	dir := t.TempDir()
	text := fmt.Sprintf("node: %s\ndata_dir: /nonexistent\npostgres: {bin_dir: %s}\n",
		Paired().Node, dirWithDump(t, "from bin_dir"))
	if err := os.WriteFile(filepath.Join(dir, "pinned"), []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}

	for _, c := range []struct {
		major        int
		config, want string
	}{
		{installed.Major, "none", dir + "/.s.PGSQL.1"}, // only a real pg_dump names the socket
		{99, "pinned", "from bin_dir"},
		{99, "none", "import may refuse this dump.\nfrom PATH"},
	} {
		configFile = filepath.Join(dir, c.config)
		f := &fakeDatabases{major: uint32(c.major), login: &proto.DatabaseLogin{Name: "wiki", Host: dir, Port: "1"}}
		if got := f.run(t, "", "export wiki", filepath.Join(dir, "wiki.dump")); !strings.Contains(got.Stderr, c.want) {
			t.Errorf("%+v: got %+v", c, got)
		}
	}
}
