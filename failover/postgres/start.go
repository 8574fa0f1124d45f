package postgres

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/fsutil"

	"github.com/jackc/pgx/v5/pgconn"
)

const (
	// pollStart is how often Start tries to open a session.
	pollStart = 20 * time.Millisecond
	// cleanUpWithin bounds what a method still does after its context has ended.
	cleanUpWithin = 2 * killWithin
)

// exposeChildren makes PostgreSQL give its children the kernel's usual OOM score. The postmaster
// keeps kineshim's, which the systemd unit has made low. So the kernel ends one session that uses
// too much memory, and not the whole server (PostgreSQL, "Linux Memory Overcommit").
var exposeChildren = []string{"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"}

// Start runs PostgreSQL as a standby without an upstream: it replays the WAL that it has, and
// receives none until Follow. The first start after a rewind is an exception: it needs WAL from the
// peer to become consistent.
//
// It returns when a superuser session works, which means that recovery is consistent; replay may
// still be going on. It drops replication slots from an earlier life as primary, which would keep
// WAL for ever, and makes sure that shared memory has the flag that makes commits wait. It refuses
// an incomplete data directory (ErrDataIncomplete). After any error, and when ctx ends, nothing is
// left running. ErrSettings and ErrNoResources mean that the data are not to blame.
func (s *Server) Start(ctx context.Context, progress func(Progress)) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}
	defer release()
	if s.Running() {
		return fmt.Errorf("start: %w", ErrRunning)
	}
	if err := s.startWithSettings(ctx, reporter("start", progress)); err != nil {
		err = explainFailure(err)
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanUpWithin)
		defer cancel()
		if stopErr := s.stopHeld(bounded); stopErr != nil {
			err = errors.Join(err, stopErr)
		}
		return fmt.Errorf("start: %w", err)
	}
	return nil
}

func (s *Server) start(ctx context.Context, report func(string, uint64, uint64)) (err error) {
	if err := s.fitData(ctx); err != nil {
		return err
	}
	if _, err := s.MajorVersion(ctx); err != nil {
		return err
	}
	if err := s.CheckSettings(ctx); err != nil {
		return err
	}
	if err := s.prepareDirs(); err != nil {
		return err
	}
	report("removing leftovers of a dead kineshim", 0, 0)
	if err := s.removeLeftovers(ctx); err != nil {
		return err
	}
	// What could not be repaired may not matter; PostgreSQL will tell.
	access := s.repairAccess()
	defer func() {
		if err != nil {
			err = errors.Join(err, access)
		}
	}()
	d, m, err := s.inspect(ctx)
	if err != nil {
		return err
	}
	if !d.Complete {
		return fmt.Errorf("%s: %w", d.Why, ErrDataIncomplete)
	}
	s.minimums = d.Minimums
	s.warnOfRaised()
	if err := s.prepareStandby(ctx, m.NeedsUpstream); err != nil {
		return err
	}
	c, err := s.startPostmaster()
	if err != nil {
		return err
	}
	s.log.Info("postgresql started", "pid", c.pid, "timeline", d.Timeline, "state", d.ControlState)
	h := &recoveryStall{limit: recoveryStallAfter}
	if m.NeedsUpstream {
		h.limit = recoveryStallUpstream
	}
	if err := s.awaitSession(ctx, c, h, report); err != nil {
		return err
	}
	s.monitor.began(d.Timeline)
	if err := s.settle(ctx, c, report); err != nil {
		return err
	}
	if m.NeedsUpstream {
		return s.markData(true, m.What, m.SystemID, false)
	}
	return nil
}

// startPostmaster starts the server with the settings that nobody can override.
func (s *Server) startPostmaster() (*child, error) {
	args := []string{"-D", s.cfg.DataDir}
	for _, kv := range s.lockedSettings() {
		args = append(args, "-c", kv[0]+"="+kv[1])
	}
	postmaster := s.command(syscall.SIGQUIT, "postgres", args...)
	postmaster.Env = append(postmaster.Env, exposeChildren...)
	c, err := s.startChild(postmaster)
	if err == nil {
		c.goBackground(s.limitLog)
	}
	return c, err
}

// removeLeftovers kills all processes in the data directory and removes their lock files, because
// the process IDs in them may belong to other processes by now.
func (s *Server) removeLeftovers(ctx context.Context) error {
	if err := s.killAll(ctx); err != nil {
		return err
	}
	if err := s.removeLockFile(); err != nil {
		return err
	}
	if err := s.socketIsDead(); err != nil {
		return err
	}
	for _, f := range []string{s.SocketPath(), s.SocketPath() + ".lock"} {
		if err := fsutil.Remove(f); err != nil && !os.IsNotExist(err) {
			return err
		}
	}
	return nil
}

func (s *Server) removeLockFile() error {
	return removeDurably(filepath.Join(s.cfg.DataDir, "postmaster.pid"))
}

// prepareStandby writes the configuration, and makes sure that PostgreSQL starts in recovery.
func (s *Server) prepareStandby(ctx context.Context, withUpstream bool) error {
	if err := s.writeConf(); err != nil {
		return err
	}
	if withUpstream {
		if err := s.setUpstream(ctx); err != nil {
			return err
		}
	} else if err := s.clearUpstream(); err != nil {
		return err
	}
	if err := removeDurably(filepath.Join(s.cfg.DataDir, "recovery.signal")); err != nil {
		return err
	}
	return s.writeDurably(filepath.Join(s.cfg.DataDir, "standby.signal"), nil)
}

// awaitSession waits until a superuser session can be opened. It returns ErrWALMissing if that will
// never be possible.
func (s *Server) awaitSession(ctx context.Context, c *child, h *recoveryStall, report func(string, uint64, uint64)) error {
	var last error
	what := func() string { return fmt.Sprintf("no session yet (%v)", last) }
	return poll(ctx, pollStart, what, func() (bool, error) {
		if c.exited() {
			err := fmt.Errorf("postgresql ended: %w: %s", c.err, s.logTail(c.logFrom))
			if linkerFailure.MatchString(err.Error()) {
				err = fmt.Errorf("%w: %w", ErrPrograms, err)
			}
			return false, err
		}
		last = s.withLocal(ctx, func(*pgconn.PgConn) error { return nil })
		if last == nil {
			return true, nil
		}
		switch SQLState(last) {
		case "28000":
			return false, fmt.Errorf("the database has other passwords or roles: %w", last)
		case undefinedFile:
			return false, fmt.Errorf("postgresql accepts no session: %w", last)
		}
		p := s.startup(c)
		if p.does == "" {
			report("starting", 0, 0)
		} else {
			report("replaying WAL: "+p.does, 0, 0)
		}
		err := h.look(p, time.Now())
		// After a crash, replay restarts from the last restartpoint, and may accept sessions before it
		// has reached a change of passwords. They are only wrong once all WAL is replayed.
		if err != nil && SQLState(last) == wrongPassword {
			return false, fmt.Errorf("the database has other passwords or roles: %w", last)
		}
		// The log is the only place that tells the two apart.
		if errors.Is(err, ErrWALMissing) && strings.Contains(s.logSince(c.logFrom), "consistent recovery state reached") {
			err = fmt.Errorf("%w: %w", ErrSnapshotPending, err)
		}
		return false, err
	})
}

// FinishRecovery lets Start succeed again after ErrSnapshotPending. It replays all WAL in a server
// to which nobody can connect, and stops it cleanly. That writes WAL which the peer doesn't have,
// so only the node that the record names as the primary may do it.
func (s *Server) FinishRecovery(ctx context.Context) error {
	release, err := s.acquire(ctx)
	if err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	defer release()
	if s.Running() {
		return fmt.Errorf("finish recovery: %w", ErrRunning)
	}
	if err := s.recoverAlone(ctx); err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	return nil
}

// settle does what a standby needs once after each start.
func (s *Server) settle(ctx context.Context, c *child, report func(string, uint64, uint64)) error {
	return s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		var began string
		if _, err := queryJSON(ctx, conn, checkpointerQuery, &began); err != nil {
			return err
		}
		report("dropping old replication slots", 0, 0)
		if err := dropUnusedSlots(ctx, conn); err != nil {
			return err
		}
		// A restartpoint updates pg_control with the timeline that has been replayed, and makes the
		// next start fast. It can't end before the checkpointer has published
		// synchronous_standby_names.
		report("restartpoint", 0, 0)
		if err := Execute(ctx, conn, `CHECKPOINT`); err != nil {
			return err
		}
		c.checkpointer.Store(began)
		return s.translateMessages(ctx, conn)
	})
}
