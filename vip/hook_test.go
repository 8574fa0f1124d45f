package vip

import (
	"context"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

// startHook runs a shell script as a hook, with real processes. $D in the script is a temporary
// directory.
func startHook(t *testing.T, script string, timeout time.Duration) (h *hook, dir string, stop func()) {
	t.Helper()
	dir = t.TempDir()
	v := VIP{Address: netip.MustParsePrefix("192.0.2.50/32"),
		Hook: []string{"/bin/sh", "-c", "D=" + dir + "\n" + script}, HookTimeout: timeout}
	h = newHook(&Config{Node: "a", Cluster: "c-1"}, v, slog.New(slog.DiscardHandler))
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		h.run(ctx)
	}()
	stop = func() { cancel(); <-done }
	t.Cleanup(stop)
	return h, dir, stop
}

func content(path string) string {
	b, _ := os.ReadFile(path) // "" if it is not there
	return strings.TrimSpace(string(b))
}

func (h *hook) outcomeIs(want string) func() bool {
	return func() bool {
		return strings.HasPrefix(h.state().outcome, want)
	}
}

func TestHook_Environment(t *testing.T) {
	// A hook inherits this process's environment, which may have variables that control tests.
	for _, variable := range os.Environ() {
		if name, value, _ := strings.Cut(variable, "="); strings.HasPrefix(name, "KINESHIM_") {
			// t.Setenv would read the variable, and a cached result would then depend on its value.
			t.Cleanup(func() { os.Setenv(name, value) })
			os.Unsetenv(name)
		}
	}
	h, dir, _ := startHook(t, `env | grep ^KINESHIM_ | sort > $D/$KINESHIM_EVENT`, 0)
	h.want(true, 7, "eth0")
	testenv.Until(t, "acquire", h.outcomeIs("acquire: done"))
	want := "KINESHIM_ATTEMPT=1\nKINESHIM_CLUSTER=c-1\nKINESHIM_EPOCH=7\nKINESHIM_EVENT=acquire\n" +
		"KINESHIM_FAMILY=ipv4\nKINESHIM_INTERFACE=eth0\n" +
		"KINESHIM_NODE=a\nKINESHIM_PREFIX_LENGTH=32\nKINESHIM_VIP=192.0.2.50"
	if got := content(filepath.Join(dir, "acquire")); got != want {
		t.Errorf("got\n%s\nwant\n%s", got, want)
	}
	h.want(false, 0, "eth0")
	testenv.Until(t, "release", h.outcomeIs("release: done"))
	if got := content(filepath.Join(dir, "release")); !strings.Contains(got, "KINESHIM_EPOCH=7\nKINESHIM_EVENT=release") {
		t.Error(got)
	}
}

func TestHook_IsRetried(t *testing.T) {
	h, dir, _ := startHook(t, `echo $KINESHIM_ATTEMPT >> $D/attempts; [ $KINESHIM_ATTEMPT = 2 ]`, 0)
	h.want(true, 1, "")
	testenv.Until(t, "acquire", h.outcomeIs("acquire: done"))
	if got := content(filepath.Join(dir, "attempts")); got != "1\n2" {
		t.Error(got)
	}
	if s := h.state(); s.failures != 1 || s.failing || !s.moved {
		t.Errorf("%+v", s)
	}
}

// An alert that needs several minutes would never fire if each attempt cleared the failure.
func TestHook_FailingUntilSuccess(t *testing.T) {
	h, dir, _ := startHook(t,
		`[ $KINESHIM_EVENT = release ] && exit; [ $KINESHIM_ATTEMPT = 1 ] && exit 1; echo > $D/again; sleep 1000`, time.Hour)
	h.want(true, 1, "")
	testenv.Until(t, "the second attempt",
		func() bool { _, err := os.Stat(filepath.Join(dir, "again")); return err == nil })
	if s := h.state(); !s.failing || s.moved || s.failures != 1 ||
		!strings.HasPrefix(s.outcome, "acquire: failed 1 times") {
		t.Errorf("%+v", s)
	}
	h.want(false, 0, "")
	testenv.Until(t, "release", h.outcomeIs("release: done"))
	if s := h.state(); s.failing || s.moved {
		t.Errorf("%+v", s)
	}
}

func TestHook_TimeoutKillsChildren(t *testing.T) {
	h, dir, _ := startHook(t, `sleep 1000 & echo $! > $D/child; wait`, 300*time.Millisecond)
	h.want(true, 1, "")
	testenv.Until(t, "the failure", h.outcomeIs("acquire: failed"))
	if got := h.state().outcome; !strings.Contains(got, "timed out after 300ms") {
		t.Error(got)
	}
	pid, err := strconv.Atoi(content(filepath.Join(dir, "child")))
	if err != nil {
		t.Skip("the machine is so busy that the script was killed before it began")
	}
	testenv.Until(t, "the child's exit", func() bool { return gone(pid) })
}

// gone reports that the process isn't running anymore. It may still be a zombie, which another
// process reaps.
func gone(pid int) bool {
	b, err := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid))
	return err != nil && syscall.Kill(pid, 0) != nil || strings.Contains(string(b), ") Z ")
}

// A background process of the hook doesn't run forever, and doesn't make the hook fail.
func TestHook_SucceedsWithBackgroundChild(t *testing.T) {
	h, dir, _ := startHook(t, `echo x >> $D/runs; sleep 1000 & echo $! > $D/child; exit 0`, time.Hour)
	h.want(true, 1, "")
	testenv.Until(t, "acquire", h.outcomeIs("acquire: done"))
	pid, err := strconv.Atoi(content(filepath.Join(dir, "child")))
	if err != nil {
		t.Fatal(err)
	}
	testenv.Until(t, "the child's exit", func() bool { return gone(pid) })
	if s := h.state(); s.failures != 0 || content(filepath.Join(dir, "runs")) != "x" {
		t.Errorf("%+v, runs %q", s, content(filepath.Join(dir, "runs")))
	}
}

func TestHook_ReleaseCancelsAcquire(t *testing.T) {
	h, dir, _ := startHook(t, `[ $KINESHIM_EVENT = release ] && exit; echo > $D/began; sleep 1000`, time.Hour)
	h.want(true, 1, "")
	testenv.Until(t, "its begin", func() bool { _, err := os.Stat(filepath.Join(dir, "began")); return err == nil })
	h.want(false, 0, "")
	testenv.Until(t, "release", h.outcomeIs("release: done"))
}

func TestHook_NoReleaseWithoutAcquire(t *testing.T) {
	h, dir, stop := startHook(t, `echo > $D/ran`, 0)
	h.want(false, 0, "")
	stop()
	if _, err := os.Stat(filepath.Join(dir, "ran")); err == nil {
		t.Error("the hook ran")
	}
}

func TestHook_ReleasesOnShutdown(t *testing.T) {
	h, dir, stop := startHook(t, `echo $KINESHIM_EVENT >> $D/events`, 0)
	h.want(true, 1, "")
	testenv.Until(t, "acquire", h.outcomeIs("acquire: done"))
	stop()
	if got := content(filepath.Join(dir, "events")); got != "acquire\nrelease" {
		t.Error(got)
	}
}

func TestHook_RepeatsReleaseInterruptedByShutdown(t *testing.T) {
	h, dir, stop := startHook(t,
		`echo $KINESHIM_EVENT >> $D/events; `+
			`[ $KINESHIM_EVENT = acquire ] || [ -e $D/again ] || { touch $D/again; sleep 1000; }`, time.Hour)
	h.want(true, 1, "")
	testenv.Until(t, "acquire", h.outcomeIs("acquire: done"))
	h.want(false, 0, "")
	testenv.Until(t, "release", func() bool { _, err := os.Stat(filepath.Join(dir, "again")); return err == nil })
	stop()
	if got := content(filepath.Join(dir, "events")); got != "acquire\nrelease\nrelease" {
		t.Error(got)
	}
}

func TestHook_ReportsMissingProgram(t *testing.T) {
	h := newHook(&Config{}, VIP{Hook: []string{"/nonexistent/hook"}}, slog.New(slog.DiscardHandler))
	if h.attempt(t.Context(), hookEvent{acquire: true}, 1) {
		t.Error("it ran")
	}
	if got := h.state().outcome; !strings.Contains(got, "no such file") {
		t.Error(got)
	}
}

func TestHook_HookOnlyAddsNoAddress(t *testing.T) {
	ran := filepath.Join(t.TempDir(), "ran")
	host, role := newFakeHost(), &fakeRole{changed: make(chan struct{}, 1)}
	r, err := New(Config{
		VIPs: []VIP{{Address: netip.MustParsePrefix("203.0.113.5/32"), HookOnly: true,
			Hook: []string{"/bin/sh", "-c", "echo $KINESHIM_EVENT >> " + ran}}},
		Role: role, Host: host, Log: slog.New(slog.DiscardHandler),
	})
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	done := make(chan struct{})
	go func() {
		defer close(done)
		_ = r.Run(ctx) // always nil
	}()
	role.set(1)
	testenv.Until(t, "acquire", func() bool { return content(ran) == "acquire" })
	role.set(0)
	testenv.Until(t, "release", func() bool { return content(ran) == "acquire\nrelease" })
	cancel()
	<-done
	if log := host.log(); len(log) != 0 {
		t.Error(log)
	}
	if s := r.Status()[0]; s.Held || s.Problem != "" || !s.HookOnly {
		t.Errorf("%+v", s)
	}
}
