package restarts

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/workloads/rules"
)

// View is the cluster as one server sees it.
type View struct {
	Cluster                string
	Self, Primary, Standby string
	// Instances identifies each server's kineshim process, and BootID this server's boot.
	Instances map[string]string
	BootID    string
}

// Server is the machine that a Job runs on. Whatever it can't find out is an error.
type Server interface {
	View(context.Context) (View, error)
	// RequireQuiet fails while this server is busy with something that no restart should interrupt.
	RequireQuiet(context.Context) error
	// RequireHealthy fails unless the cluster is healthy now, apart from the ignored conditions.
	RequireHealthy(ctx context.Context, ignore func(health.Condition) bool) error
	// RequireStartable fails if this server is known not to return from the action.
	RequireStartable(context.Context, Action) error
	// RequireUninhibited fails while the system would refuse the action.
	RequireUninhibited(context.Context, Action) error
	// Pods returns a recent snapshot of Kubernetes; nil if moving pods isn't enabled.
	Pods(context.Context) (*rules.Cluster, error)
	// Work returns what the update window should do here. The next one ends at deadline.
	Work(ctx context.Context, deadline time.Time) (Work, error)
	// Begin starts the action, and doesn't wait for it. Only service.ErrRefused proves that it hasn't.
	Begin(context.Context, Action) error
}

// Job is one server's part in rolling restarts. Its process may die at any point.
type Job struct {
	StateFile string
	Backup    RebootBackup

	// stage names the wait that began at since. A new process starts over, so no wall clock is needed.
	stage string
	since time.Time
	// readySince is since when all pods of the roster have been ready. It is zero while one isn't.
	readySince time.Time
}

// Result is the outcome of a step.
type Result struct {
	// Conditions are those that could be determined.
	Conditions []health.Condition
	// Active means that the next step shouldn't wait for the timer.
	Active bool
}

// step has the inputs of one call of Job.Step.
type step struct {
	*Job
	server  Server
	store   Store
	view    View
	memory  memory
	request Request
	// window is nil if none is set, or if windowErr says why it is invalid.
	window    *Window
	windowErr error
}

// Step advances the current request, or starts one for the update window. The result also counts
// with an error.
func (j *Job) Step(ctx context.Context, kv etcdserverpb.KVClient, server Server) (Result, error) {
	s := &step{Job: j, server: server}
	err := s.load(ctx, kv)
	if errors.Is(err, errInvalid) {
		invalid := health.Fail(healthcode.RestartStopped, "", observed.InvalidRestart{})
		return Result{Conditions: []health.Condition{invalid, health.Pass(healthcode.WindowMissed, s.view.Self)}}, nil
	}
	if err != nil {
		return Result{}, err
	}

	if err := s.advance(ctx); err != nil {
		return Result{}, err
	}

	window, err := s.watchWindow(ctx)
	return Result{
		Conditions: append(window, s.request.Condition()),
		Active:     s.request.isOpen() || s.memory.Open != "",
	}, err
}

func (s *step) load(ctx context.Context, kv etcdserverpb.KVClient) (err error) {
	if s.view, err = s.server.View(ctx); err != nil {
		return err
	}
	if s.memory, err = loadMemory(s.StateFile); err != nil {
		return err
	}

	s.window, s.windowErr = LoadWindow(ctx, kv)
	if s.windowErr != nil && !errors.Is(s.windowErr, errInvalidWindow) {
		return s.windowErr
	}

	s.store = Store{KV: kv, Cluster: s.view.Cluster}
	s.request, err = s.store.Load(ctx)
	return err
}

// advance takes this server's next step in the request, and stores the result.
func (s *step) advance(ctx context.Context) error {
	before := s.request
	own := new(Turn)
	if i := slices.IndexFunc(before.Turns[:], func(t Turn) bool { return t.Server == s.view.Self }); i >= 0 {
		own = &s.request.Turns[i]
	}

	s.memory.note(before, *own)
	if err := s.memory.save(s.StateFile); err != nil {
		return err
	}

	s.endIfOutdated()
	if s.request == before {
		if err := s.takeTurn(ctx, own); err != nil {
			return err
		}
	}

	if s.request == before || ctx.Err() != nil { // an interrupted check has found no problem
		return ctx.Err()
	}
	return s.store.swap(ctx, before, s.request)
}

// endIfOutdated keeps further turns from beginning. It never ends one that has begun.
func (s *step) endIfOutdated() {
	q := &s.request
	if stage := fmt.Sprint(q.ID, q.Turns[0].Phase, q.Turns[1].Phase); stage != s.stage {
		s.stage, s.since = stage, time.Now()
	}

	needsWindow := q.Unattended && !q.has(Begun) && !q.has(Back)
	switch {
	case q.Failed() && s.memory.Current != q.ID:
		q.Canceled = "it was restored with the datastore"
	case !q.isOpen():
	case s.memory.Open != q.ID:
		q.Canceled = "it was restored with the datastore, or is too old by the clock of " + s.view.Self
	case q.isVoid():
		q.Stopped = fmt.Sprintf("after %v, %s", AcknowledgeWithin, q.Progress())
	case needsWindow && !s.inWindow():
		q.Canceled = "the window is over, and " + q.Progress()
	case needsWindow: // its end limits the wait
	case !q.has(Asked) && time.Since(s.since) > q.Patience:
		q.Stopped = fmt.Sprintf("after %v, %s", q.Patience, q.Progress())
	}
}
