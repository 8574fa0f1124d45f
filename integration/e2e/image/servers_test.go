package image

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/program"
	"kineshim/testkit/wait"
)

// patience limits each wait. A clone takes a few seconds, but the machine may be busy.
const patience = 2 * time.Minute

// process is a program that runs on a host of the test network.
type process struct {
	*program.Child
	cmd  *exec.Cmd
	path string
}

// start starts a program. If the test fails, it prints the program's output.
func start(t *testing.T, network *testnet.Network, host string, cmd *exec.Cmd) *process {
	t.Helper()
	p := &process{cmd: cmd, path: filepath.Join(t.TempDir(), "log")}
	var err error
	if p.Child, err = program.StartLogged(cmd, p.path, func() error { return network.Enter(host) }); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if t.Failed() {
			t.Logf("%s on %s:\n%s", cmd, host, p.log(t))
		}
	})
	return p
}

func (p *process) log(t *testing.T) string {
	text, err := os.ReadFile(p.path)
	if err != nil {
		t.Error(err)
	}
	return string(text)
}

func (p *process) awaitLog(t *testing.T, text string) {
	t.Helper()
	until(t, fmt.Sprintf("%q in the log", text), func() string {
		if running := p.Running(); strings.Contains(p.log(t), text) {
			return ""
		} else if !running {
			t.Fatalf("%s exited without printing %q", p.cmd, text)
		}
		return "not yet"
	})
}

func (p *process) exitCode(t *testing.T) int {
	t.Helper()
	select {
	case <-p.Done:
	case <-time.After(patience):
		t.Fatalf("%s doesn't exit", p.cmd)
	}
	return p.cmd.ProcessState.ExitCode()
}

func until(t *testing.T, what string, check func() string) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	if err := wait.Until(ctx, what, check); err != nil {
		t.Fatal(err)
	}
}

// server is a data node on a host of the test network.
type server struct {
	network *testnet.Network
	bin     cluster.Binaries
	name    string
	daemon  *process
}

func (s *server) dir() string { return filepath.Join(s.network.Dir(), s.name) }

func (s *server) socket() string { return filepath.Join(s.dir(), "control.sock") }

func (s *server) kineshim(args ...string) *exec.Cmd {
	return exec.Command(s.bin.Kineshim, append([]string{"--config", s.dir() + ".yaml"}, args...)...)
}

// enroll runs init or join, and returns its output.
func (s *server) enroll(t *testing.T, verb, token string) string {
	t.Helper()
	cmd := s.kineshim(verb, "--name", s.name, "--data-dir", s.dir(), "--advertise", s.network.Address(s.name))
	cmd.Stdin = strings.NewReader(token)
	p := start(t, s.network, s.name, cmd)
	if code := p.exitCode(t); code != 0 {
		t.Fatalf("%s on %s: exit %d", verb, s.name, code)
	}
	return p.log(t)
}

var printedToken = regexp.MustCompile(`echo (kj1\S+) \| (kineshim|raftwitness) join`)

// init creates a cluster, starts the server, and returns the tokens by program.
func (s *server) init(t *testing.T) map[string]string {
	t.Helper()
	tokens := map[string]string{}
	for _, m := range printedToken.FindAllStringSubmatch(s.enroll(t, "init", ""), -1) {
		tokens[m[2]] = m[1]
	}
	s.start(t)
	return tokens
}

func (s *server) start(t *testing.T) {
	t.Helper()
	s.daemon = start(t, s.network, s.name, s.kineshim())
}

// powerOff disconnects the server first, so that the others learn nothing from its exit.
func (s *server) powerOff(t *testing.T) {
	t.Helper()
	if err := s.network.SetPort(s.name, false); err != nil {
		t.Fatal(err)
	}
	for _, pid := range s.network.PIDs(s.name) {
		_ = syscall.Kill(pid, syscall.SIGKILL) // it may have exited with its parent
	}
}

// await runs shimctl wait for the condition.
func (s *server) await(t *testing.T, condition string) {
	t.Helper()
	output(t, s.bin.Shimctl, "--socket", s.socket(), "wait", "--for", condition, "--timeout", patience.String())
}
