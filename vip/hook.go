package vip

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"sync"
	"syscall"
	"time"

	"kineshim/internal/fsutil"
	"kineshim/internal/process/pgenv"
)

const (
	// DefaultHookTimeout is ample for a call to a cloud's API.
	DefaultHookTimeout = 10 * time.Second
	// hookRetryFirst and hookRetryMax limit the pause after a failed run. An acquire is repeated as
	// long as the node has the role.
	hookRetryFirst, hookRetryMax = time.Second, 30 * time.Second
	// releaseAttempts limits a release, which the other node's acquire makes unnecessary.
	releaseAttempts = 3
	// lastRelease is the timeout of the release when the process exits.
	lastRelease = 5 * time.Second
	// maxHookOutput is how much of a run's output is logged, counted from its end.
	maxHookOutput = 4 << 10
)

// hookEvent is what a hook is called for.
type hookEvent struct {
	acquire bool
	epoch   uint64
	// place is the address's interface; "": there is none.
	place string
}

func (e hookEvent) String() string {
	if e.acquire {
		return "acquire"
	}
	return "release"
}

// hook runs a VIP's command in its own goroutine, always for the latest event. A nil hook does
// nothing.
type hook struct {
	argv          []string
	timeout       time.Duration
	vip           netip.Prefix
	node, cluster string
	log           *slog.Logger
	wake          chan struct{} // capacity 1
	// problem is the result of missing at checkedAt. Only the keeper's goroutine uses them.
	problem   string
	checkedAt time.Time

	mu      sync.Mutex // guards the fields below
	newest  hookEvent
	pending bool // newest has not been started
	// An acquire has been started and not been followed by a release, so there is something to
	// release.
	began bool
	hookState
}

// hookState is the hook's part of Status.
type hookState struct {
	// outcome is the result of the latest event: "acquire: running", "release: failed 2 times:
	// ..."; "" before the first.
	outcome string
	// failing: the last attempt failed. moved: the latest event is an acquire, and has succeeded.
	failing, moved bool
	// failures counts failed attempts since the process started.
	failures uint64
}

func newHook(c *Config, v VIP, log *slog.Logger) *hook {
	if len(v.Hook) == 0 {
		return nil
	}
	timeout := v.HookTimeout
	if timeout == 0 {
		timeout = DefaultHookTimeout
	}
	return &hook{argv: v.Hook, timeout: timeout, vip: v.Address, node: c.Node, cluster: c.Cluster, log: log,
		wake: make(chan struct{}, 1)}
}

// missing returns why the hook's program could not be started; "" if it could.
func (h *hook) missing(now time.Time) string {
	if h == nil {
		return ""
	}
	if now.Sub(h.checkedAt) >= idleEvery {
		h.problem, h.checkedAt = "", now
		if _, err := fsutil.Within(fsutil.PollTimeout, "find", h.argv[0], exec.LookPath); err != nil {
			h.problem = "its hook can't be run: " + err.Error()
		}
	}
	return h.problem
}

// want sets the latest event, which cancels the run for an earlier one. It doesn't block.
func (h *hook) want(acquire bool, epoch uint64, place string) {
	if h == nil {
		return
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	if !acquire && !h.began && !h.pending {
		return
	}
	if !acquire && epoch == 0 {
		epoch = h.newest.epoch // the epoch that has ended
	}
	h.newest, h.pending = hookEvent{acquire, epoch, place}, true
	select {
	case h.wake <- struct{}{}:
	default:
	}
}

// state returns the hook's state for Status.
func (h *hook) state() hookState {
	if h == nil {
		return hookState{}
	}
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.hookState
}

// set stores the state of the latest event. failures are added to the count.
func (h *hook) set(s hookState) {
	h.mu.Lock()
	defer h.mu.Unlock()
	s.failures += h.failures
	h.hookState = s
}

// begin returns the latest event if it has not been started. From then on, wake signals a newer
// one.
func (h *hook) begin() (hookEvent, bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.wake:
	default:
	}
	e, yes := h.newest, h.pending
	h.pending = false
	h.began = h.began || yes && e.acquire
	return e, yes
}

// ended notes that a release is over, whatever its result, unless it was interrupted.
func (h *hook) ended(ctx context.Context, e hookEvent) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if !e.acquire && !h.pending && ctx.Err() == nil {
		h.began = false
	}
}

// run handles events until ctx is done. Then it runs a last release if there is anything to
// release.
func (h *hook) run(ctx context.Context) {
	if h == nil {
		return
	}
	// The hook's process gets its death signal when the thread that started it exits.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for ctx.Err() == nil {
		if e, yes := h.begin(); yes {
			h.serve(ctx, e)
			h.ended(ctx, e)
		}
		select {
		case <-h.wake:
		case <-ctx.Done():
		}
	}
	h.mu.Lock()
	e, due := h.newest, h.began
	h.mu.Unlock()
	if due {
		last, cancel := context.WithTimeout(context.WithoutCancel(ctx), lastRelease)
		defer cancel()
		e.acquire = false
		h.attempt(last, e, 1)
	}
}

// serve runs the hook for an event until it succeeds, a newer event arrives, or ctx is done.
func (h *hook) serve(ctx context.Context, e hookEvent) {
	ctx, cancel := context.WithCancel(ctx)
	var watching sync.WaitGroup
	defer watching.Wait()
	defer cancel()
	watching.Go(func() {
		select {
		case <-h.wake: // put back for run
			select {
			case h.wake <- struct{}{}:
			default:
			}
			cancel()
		case <-ctx.Done():
		}
	})
	pause := hookRetryFirst
	for n := 1; ; n++ {
		if h.attempt(ctx, e, n) || ctx.Err() != nil || !e.acquire && n == releaseAttempts {
			return
		}
		select {
		case <-time.After(pause):
		case <-ctx.Done():
			return
		}
		pause = min(2*pause, hookRetryMax)
	}
}

// attempt runs the command once. If it takes too long, it is killed with all its children.
func (h *hook) attempt(ctx context.Context, e hookEvent, n int) bool {
	// The hook counts as failing until the next attempt finishes.
	if n == 1 {
		h.set(hookState{outcome: e.String() + ": running"})
	}
	log := h.log.With("hook", h.argv[0], "event", e.String(), "epoch", e.epoch, "attempt", n)
	began := time.Now()
	bound, cancel := context.WithTimeout(ctx, h.timeout)
	defer cancel()
	cmd := exec.CommandContext(bound, h.argv[0], h.argv[1:]...)
	var out tail
	cmd.Stdout, cmd.Stderr = &out, &out
	cmd.Env = append(pgenv.Environ(), h.environment(e, n)...)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	// For children that have left the process group and keep the output open.
	cmd.WaitDelay = time.Second
	err := fsutil.ProbeProgram(cmd.Path)
	if err == nil {
		err = cmd.Run()
	}
	// It has succeeded, but left a child that keeps its output open.
	if errors.Is(err, exec.ErrWaitDelay) {
		_ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL)
		err = nil
	}
	took := time.Since(began).Round(time.Millisecond)
	switch {
	case err == nil:
		h.set(hookState{outcome: e.String() + ": done", moved: e.acquire})
		log.Info("the virtual address's hook succeeded", "took", took, "output", out.String())
		return true
	case ctx.Err() != nil:
		h.set(hookState{outcome: e.String() + ": given up"})
		log.Info("stopped the virtual address's hook: the role has changed, or kineshim is stopping", "took", took,
			"output", out.String())
		return false
	case errors.Is(bound.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("it timed out after %v and was killed", h.timeout)
	}
	h.set(hookState{outcome: fmt.Sprintf("%s: failed %d times: %v", e, n, err), failing: true, failures: 1})
	log.Warn("the virtual address's hook failed", "error", err, "took", took, "output", out.String())
	return false
}

// environment returns the variables that docs/reference/configuration.md documents.
func (h *hook) environment(e hookEvent, n int) []string {
	family := "ipv6"
	if h.vip.Addr().Is4() {
		family = "ipv4"
	}
	return []string{
		"KINESHIM_EVENT=" + e.String(), "KINESHIM_VIP=" + h.vip.Addr().String(),
		fmt.Sprintf("KINESHIM_PREFIX_LENGTH=%d", h.vip.Bits()),
		"KINESHIM_FAMILY=" + family, "KINESHIM_INTERFACE=" + e.place, "KINESHIM_NODE=" + h.node,
		"KINESHIM_CLUSTER=" + h.cluster,
		fmt.Sprintf("KINESHIM_EPOCH=%d", e.epoch), fmt.Sprintf("KINESHIM_ATTEMPT=%d", n),
	}
}

// tail keeps the end of what is written to it. exec writes from one goroutine only, because stdout
// and stderr are the same.
type tail struct{ b []byte }

func (t *tail) Write(p []byte) (int, error) {
	t.b = append(t.b, p...)
	if extra := len(t.b) - maxHookOutput; extra > 0 {
		t.b = append(t.b[:0], t.b[extra:]...)
	}
	return len(p), nil
}

func (t *tail) String() string { return strings.TrimSpace(string(bytes.ToValidUTF8(t.b, []byte("?")))) }
