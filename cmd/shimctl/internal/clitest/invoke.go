// Package clitest runs shimctl's commands in tests, against a fake node. Tests import it with a
// dot.
package clitest

import (
	"bytes"
	"context"
	"flag"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
)

// Shimctl returns the root command under test.
type Shimctl func(*command.App) *cobra.Command

// ShimctlWith returns a shimctl that has the global flags, and only these commands.
func ShimctlWith(commands ...func(*command.App) *cobra.Command) Shimctl {
	return func(a *command.App) *cobra.Command {
		root := &cobra.Command{Use: "shimctl"}
		a.SetUp(root)
		for _, newCommand := range commands {
			root.AddCommand(newCommand(a))
		}
		return root
	}
}

// Run executes a command line, and returns the exit code.
func (s Shimctl) Run(ctx context.Context, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	return command.Execute(ctx, s, args, stdin, stdout, stderr)
}

// Result is what an invocation has returned and printed.
type Result struct {
	Code           int
	Stdout, Stderr string
}

// Expect checks the exit code and that each text appears in stdout (plain) or stderr ("stderr:
// ...").
func (r Result) Expect(t *testing.T, code int, texts ...string) {
	t.Helper()
	if r.Code != code {
		t.Errorf("exit code %d, want %d", r.Code, code)
	}
	for _, want := range texts {
		got := r.Stdout
		if w, ok := strings.CutPrefix(want, "stderr: "); ok {
			got, want = r.Stderr, w
		}
		if !strings.Contains(got, want) {
			t.Errorf("no %q", want)
		}
	}
	if t.Failed() {
		t.Logf("stdout:\n%s\nstderr:\n%s", r.Stdout, r.Stderr)
	}
}

// Invoke runs shimctl with the sockets given; stdin is not a terminal.
func (s Shimctl) Invoke(t *testing.T, sockets []string, stdin string, args ...string) Result {
	t.Helper()
	var out, errs bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	code := s.Run(ctx, WithSockets(sockets, args), strings.NewReader(stdin), &out, &errs)
	return Result{code, out.String(), errs.String()}
}

// WithSockets puts a --socket for each socket before args.
func WithSockets(sockets, args []string) []string {
	all := []string{} // with nil, cobra would use the arguments of go test
	for _, s := range sockets {
		all = append(all, "--socket", s)
	}
	return append(all, args...)
}

// SyncBuffer is a bytes.Buffer that one goroutine may read while another writes.
type SyncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer // guarded by mu
}

func (b *SyncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *SyncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// Update is the flag -update of go test.
var Update = flag.Bool("update", false, "rewrite testdata; review the diff before you commit it")

// CompareFile compares got with a golden file, which -update rewrites.
func CompareFile(t *testing.T, path, got string) {
	t.Helper()
	if *Update {
		if err := os.WriteFile(path, []byte(got), 0o644); err != nil {
			t.Fatal(err)
		}
	}
	want, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if diff := cmp.Diff(string(want), got); diff != "" {
		t.Errorf("%s differs (-want +got), go test -update rewrites it:\n%s", path, diff)
	}
}
