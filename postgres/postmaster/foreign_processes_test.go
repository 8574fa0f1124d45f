package postmaster

import (
	"bufio"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"github.com/prometheus/procfs"

	"kineshim/postgres"
	"kineshim/testkit/testenv"
)

// Two nodes may have the same path and see each other's processes if one of them is in a container.
func TestProcesses_IgnoreOtherMountNamespaces(t *testing.T) {
	testenv.RootWith(t, testenv.SysAdmin)
	testenv.Program(t, "unshare")
	testenv.Program(t, "mount")
	dir := filepath.Join(t.TempDir(), "pgdata")
	check(t, "directory", os.Mkdir(dir, 0o700))
	s := &Supervisor{cfg: &postgres.Config{DataDir: dir}}
	for name, c := range map[string]struct {
		command []string
		ours    bool
	}{
		"the same file system": {[]string{"sh", "-c", `cd "$1" && echo here && exec sleep 100`}, true},
		"one of its own": {[]string{"unshare", "--mount", "sh", "-c", `mount -t tmpfs x "${1%/*}" && mkdir "$1" ` +
			`&& cd "$1" && echo here && exec sleep 100`}, false},
	} {
		cmd := exec.Command(c.command[0], append(c.command[1:], "sh", dir)...)
		out, err := cmd.StdoutPipe()
		check(t, "pipe", err)
		check(t, name, cmd.Start())
		t.Cleanup(func() { _, _ = cmd.Process.Kill(), cmd.Wait() })
		if line, _ := bufio.NewReader(out).ReadString('\n'); line != "here\n" {
			testenv.Lacks(t, "mount namespaces (%s)", name)
		}
		process, err := procfs.NewProc(cmd.Process.Pid)
		check(t, name, err)
		if got := s.usesDataDir(process, "postgres", nil); got != c.ours {
			t.Errorf("%s: ours %v", name, got)
		}
	}
}
