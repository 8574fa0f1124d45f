// Package backupservers starts real backup destinations on loopback, for make backup-test. A test is
// skipped unless an environment variable names its server's program.
package backupservers

import (
	"context"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"testing"
	"time"

	"kineshim/backup/store/storetest"
	"kineshim/testkit/program"
	"kineshim/testkit/testenv"
	"kineshim/testkit/wait"
)

const (
	startTimeout = 90 * time.Second
	stopTimeout  = 5 * time.Second
)

// server is a program with its directory.
type server struct {
	t         testing.TB
	path, dir string
}

func newServer(t testing.TB, variable string) server {
	path := os.Getenv(variable)
	if path == "" {
		t.Skipf("%s is not set: run make backup-test", variable)
	}
	// Unlike t.TempDir, this can be opened to nodes, which run as another user.
	dir, err := os.MkdirTemp("", "kineshim-backup-")
	storetest.Check(t, err)
	t.Cleanup(func() { storetest.Check(t, os.RemoveAll(dir)) })
	storetest.Check(t, os.Chmod(dir, 0o755))
	return server{t, path, dir}
}

func (s server) write(name, content string, mode os.FileMode) string {
	path := filepath.Join(s.dir, name)
	storetest.Check(s.t, os.WriteFile(path, []byte(content), mode))
	storetest.Check(s.t, os.Chmod(path, mode))
	return path
}

func (s server) mkdir(name string) string {
	path := filepath.Join(s.dir, name)
	storetest.Check(s.t, os.MkdirAll(path, 0o755))
	return path
}

func (s server) port() string {
	port, err := testenv.ReservePort(0)
	storetest.Check(s.t, err)
	return strconv.Itoa(port)
}

// start runs the program until the test ends, and waits until the port accepts connections.
func (s server) start(port string, args ...string) {
	cmd, log := exec.Command(s.path, args...), filepath.Join(s.dir, "log")
	// The user's own configuration and credentials must not apply.
	cmd.Dir, cmd.Env = s.dir, []string{"HOME=" + s.dir, "PATH=" + os.Getenv("PATH")}
	child, err := program.StartLogged(cmd, log, nil)
	storetest.Check(s.t, err)
	s.t.Cleanup(s.showLogAfterFailure)
	s.t.Cleanup(func() { storetest.Check(s.t, child.Stop(stopTimeout)) })
	s.until("the server listens", func(context.Context) error {
		if !child.Running() {
			s.t.Fatalf("%s has exited", s.path)
		}
		conn, err := net.Dial("tcp", "127.0.0.1:"+port)
		if err != nil {
			return err
		}
		return conn.Close()
	})
}

func (s server) showLogAfterFailure() {
	if text, err := os.ReadFile(filepath.Join(s.dir, "log")); err == nil && s.t.Failed() {
		s.t.Logf("end of the log of %s:\n%s", s.path, text[max(0, len(text)-4000):])
	}
}

func (s server) until(what string, try func(context.Context) error) {
	ctx, cancel := context.WithTimeout(s.t.Context(), startTimeout)
	defer cancel()
	storetest.Check(s.t, wait.Until(ctx, what, func() string {
		if err := try(ctx); err != nil {
			return err.Error()
		}
		return ""
	}))
}
