package main

import (
	"bytes"
	"context"
	"flag"
	"os"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"
)

type result struct {
	code           int
	stdout, stderr string
}

// expect checks the exit code and that each text appears in stdout (plain) or stderr ("stderr:
// ...").
func (r result) expect(t *testing.T, code int, texts ...string) {
	t.Helper()
	if r.code != code {
		t.Errorf("exit code %d, want %d", r.code, code)
	}
	for _, want := range texts {
		got := r.stdout
		if w, ok := strings.CutPrefix(want, "stderr: "); ok {
			got, want = r.stderr, w
		}
		if !strings.Contains(got, want) {
			t.Errorf("no %q", want)
		}
	}
	if t.Failed() {
		t.Logf("stdout:\n%s\nstderr:\n%s", r.stdout, r.stderr)
	}
}

// invoke runs shimctl with the sockets given; stdin is not a terminal.
func invoke(t *testing.T, sockets []string, stdin string, args ...string) result {
	t.Helper()
	var out, errs bytes.Buffer
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	code := run(ctx, withSockets(sockets, args), strings.NewReader(stdin), &out, &errs)
	return result{code, out.String(), errs.String()}
}

func withSockets(sockets, args []string) []string {
	all := []string{} // with nil, cobra would use the arguments of go test
	for _, s := range sockets {
		all = append(all, "--socket", s)
	}
	return append(all, args...)
}

// syncBuffer is a bytes.Buffer that one goroutine may read while another writes.
type syncBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer // guarded by mu
}

func (b *syncBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *syncBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

var update = flag.Bool("update", false, "rewrite testdata; review the diff before you commit it")

func compareFile(t *testing.T, path, got string) {
	t.Helper()
	if *update {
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
