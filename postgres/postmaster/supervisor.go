// Package postmaster supervises PostgreSQL's processes: it starts, finds and kills them, rotates
// their log, and keeps the sessions that last as long as one postmaster.
package postmaster

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"os/exec"
	"path/filepath"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
)

// Supervisor owns at most one running postmaster. It is safe for concurrent use.
type Supervisor struct {
	cfg    *postgres.Config
	log    *slog.Logger
	dir    *statedir.Dir
	runner *pgexec.Runner
	dialer *pgsession.Dialer

	// child is the current or last postmaster; nil before the first start.
	child      atomic.Pointer[Child]
	memoryKill atomic.Pointer[MemoryKill]
}

// New returns a Supervisor that uses the given parts.
func New(cfg *postgres.Config, dir *statedir.Dir, runner *pgexec.Runner, dialer *pgsession.Dialer) *Supervisor {
	return &Supervisor{cfg: cfg, log: cfg.Log, dir: dir, runner: runner, dialer: dialer}
}

// Child is one postmaster. Its exported fields are set before it is published.
type Child struct {
	PID int
	// started distinguishes the postmasters of one Supervisor.
	started time.Time
	// LogFrom is the offset in the log at which its output begins.
	LogFrom int64
	// Done is closed after the postmaster has been reaped and err is set.
	Done chan struct{}
	err  error

	// Context is canceled when the postmaster exits. background counts the goroutines that work for
	// it, which exit soon after.
	Context    context.Context
	cancel     context.CancelFunc
	Background sync.WaitGroup

	Idle      idleSessions
	Prewarmed prewarmed

	// RecoveredTo is the LSN at which recovery became consistent after a crash; 0 after a clean stop or
	// a copy.
	RecoveredTo atomic.Uint64
	// faults counts the failed reads in the log.
	faults faultCount
	// logRotated is set before the log is truncated, after which LogFrom is meaningless.
	logRotated atomic.Bool
}

// Go runs f in a goroutine. f must return when its context is canceled, which happens when the
// postmaster exits; StopImmediate and StopFast wait for it.
func (c *Child) Go(f func(ctx context.Context)) {
	c.Background.Go(func() { f(c.Context) })
}

func (c *Child) Exited() bool {
	select {
	case <-c.Done:
		return true
	default:
		return false
	}
}

// Reload has the postmaster read its configuration again. Unlike pg_reload_conf, it needs no session.
func (c *Child) Reload() error {
	if c.Exited() {
		return postgres.ErrNotRunning
	}
	return syscall.Kill(c.PID, syscall.SIGHUP)
}

// StartChild starts the postmaster, whose output goes to the log.
func (s *Supervisor) StartChild(cmd *exec.Cmd) (*Child, error) {
	log, err := s.openLog()
	if err != nil {
		return nil, err
	}
	defer log.Close()
	cmd.Stdout, cmd.Stderr = log, log
	c := &Child{started: time.Now(), Done: make(chan struct{})}
	c.Context, c.cancel = context.WithCancel(context.Background())
	context.AfterFunc(c.Context, c.Prewarmed.Close)
	if fi, err := log.Stat(); err == nil {
		c.LogFrom, c.faults.offset = fi.Size(), fi.Size()
	}
	err = s.runner.Start(cmd, func(err error) {
		c.err = err
		if err == nil {
			c.err = errors.New("exit status 0")
		}
		s.log.Info("postgresql has exited", "pid", cmd.Process.Pid, "how", c.err)
		c.cancel()
		close(c.Done)
	})
	if err != nil {
		c.cancel()
		return nil, fmt.Errorf("%w: %w", pgexec.ErrNotStarted, err)
	}
	c.PID = cmd.Process.Pid
	s.child.Store(c)
	return c, nil
}

// Current returns the running postmaster, or ErrNotRunning.
func (s *Supervisor) Current() (*Child, error) {
	if c := s.child.Load(); c != nil && !c.Exited() {
		return c, nil
	}
	return nil, postgres.ErrNotRunning
}

// Last returns the current or last postmaster; nil before the first start.
func (s *Supervisor) Last() *Child { return s.child.Load() }

// Running reports whether the postmaster that Start started has not exited. It may be starting,
// hung or shutting down.
func (s *Supervisor) Running() bool {
	c := s.child.Load()
	return c != nil && !c.Exited()
}

// Exited returns a channel that is closed when the current postmaster has exited, for whatever
// reason. Before the first Start it returns nil, which blocks forever in a select. After an exit it
// returns a closed channel until the next Start.
func (s *Supervisor) Exited() <-chan struct{} {
	if c := s.child.Load(); c != nil {
		return c.Done
	}
	return nil
}

// quitTimeout is how long an immediate shutdown may take before all processes are killed.
const quitTimeout = 2 * time.Second

// Quit asks a postmaster for an immediate shutdown and waits briefly. A postmaster that is stopped
// (SIGSTOP) doesn't react.
func (s *Supervisor) Quit(ctx context.Context, c *Child) {
	if c.Exited() {
		return
	}
	if err := syscall.Kill(c.PID, syscall.SIGQUIT); err != nil {
		s.log.Warn("can't signal the postmaster", "pid", c.PID, "error", err)
	}
	t := time.NewTimer(quitTimeout)
	defer t.Stop()
	select {
	case <-c.Done:
		return
	case <-t.C:
		s.log.Warn("postgresql did not stop in time; killing it", "pid", c.PID, "after", quitTimeout)
	case <-ctx.Done():
	}
	if err := s.KillAll(ctx); err != nil {
		s.log.Warn("killing postgresql", "error", err)
	}
}

const (
	// PollStart is how often a starting server is checked.
	PollStart = 20 * time.Millisecond
	// pollRefused is the time between two connection attempts while the server says that it isn't ready.
	// Each costs a process, and a line in its log.
	pollRefused = 250 * time.Millisecond
)

// saysReady reads the status in postmaster.pid, as pg_ctl does. A standby is "ready" once it accepts sessions.
func (s *Supervisor) saysReady() bool {
	content, _ := os.ReadFile(filepath.Join(s.cfg.DataDir, "postmaster.pid")) // it may not exist yet
	return bytes.Contains(content, []byte("\nready"))
}

// AwaitSession waits until a superuser session can be opened. It returns ErrWALMissing or
// ErrSnapshotPending if that needs WAL which doesn't arrive.
func (s *Supervisor) AwaitSession(
	ctx context.Context, c *Child, stallLimit time.Duration, report postgres.Reporter,
) error {
	h := &recoveryStall{limit: stallLimit}
	snapshot := &snapshotWatch{supervisor: s, child: c}
	var last error
	triedAt := time.Now()
	what := func() string { return fmt.Sprintf("not accepting connections yet (%v)", last) }
	return postgres.Poll(ctx, PollStart, what, func() (bool, error) {
		if c.Exited() {
			err := fmt.Errorf("postgresql exited: %w: %s", c.err, s.LogTail(c.LogFrom))
			if pgexec.LinkerFailure.MatchString(err.Error()) {
				err = fmt.Errorf("%w: %w", postgres.ErrPrograms, err)
			}
			return false, err
		}
		if !s.saysReady() && time.Since(triedAt) < pollRefused {
			return false, nil
		}

		triedAt = time.Now()
		last = s.WithSession(ctx, func(*pgconn.PgConn) error { return nil })
		if last == nil {
			return true, nil
		}
		if pgsession.SQLState(last) != "" && damage.LacksAccess(last) {
			return false, fmt.Errorf("postgresql is not accepting connections: %w", last)
		}
		switch pgsession.SQLState(last) {
		case "28000":
			return false, fmt.Errorf("the database has different passwords or roles: %w", last)
		case pgsession.UndefinedFile:
			return false, fmt.Errorf("postgresql is not accepting connections: %w", last)
		case pgsession.CannotConnectNow:
			if snapshot.followsPrimary(time.Now()) {
				report(postgres.StepAwaitTransaction, 0, 0)
				timers.Sleep(ctx, pollTransaction)
				h = &recoveryStall{limit: stallLimit}
				return false, nil
			}
			if snapshot.triesInVain(time.Now(), stallLimit) {
				stall := fmt.Errorf("%w: the peer has sent none for %v", postgres.ErrWALMissing, stallLimit)
				return false, snapshot.explainStall(stall, last)
			}
		}
		p := s.Startup(c)
		if p.Activity == "" {
			report("waiting for PostgreSQL to accept connections", 0, 0)
		} else {
			report("replaying WAL: "+p.Activity, 0, 0)
		}
		err := h.check(p, time.Now())
		// After a crash, replay restarts from the last restartpoint, and may accept sessions before
		// it has reached a change of passwords. They are only wrong once all WAL is replayed.
		if err != nil && pgsession.SQLState(last) == pgsession.WrongPassword {
			return false, fmt.Errorf("the database has different passwords or roles: %w", last)
		}
		// As with a damaged pg_filenode.map, which more recovery wouldn't repair.
		if err != nil && damage.IsSymptom(last) {
			return false, fmt.Errorf("postgresql is not accepting connections: %w", last)
		}
		if err != nil {
			return false, snapshot.explainStall(err, last)
		}
		return false, nil
	})
}
