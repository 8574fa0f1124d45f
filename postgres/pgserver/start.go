package pgserver

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/replication"
	"kineshim/postgres/statedir"
)

// cleanupTimeout limits the cleanup that a method does after its context is done.
const cleanupTimeout = 2 * postmaster.KillTimeout

// resetChildOOMScore makes PostgreSQL give its children the kernel's usual OOM score. The
// postmaster keeps kineshim's, which the systemd unit has made low. So the OOM killer kills one
// session that uses too much memory, and not the whole server (PostgreSQL, "Linux Memory
// Overcommit").
var resetChildOOMScore = []string{"PG_OOM_ADJUST_FILE=/proc/self/oom_score_adj", "PG_OOM_ADJUST_VALUE=0"}

// Start runs PostgreSQL as a standby without an upstream: it replays the WAL that it has, and
// receives none until Follow. The first start after a rewind is an exception: it needs WAL from the
// peer to become consistent.
//
// It returns when a superuser session works, which means that recovery is consistent; replay may
// still be in progress. It drops replication slots left from its time as primary, which would
// retain WAL indefinitely, and makes sure that shared memory has the flag that makes commits wait.
// It refuses an incomplete data directory (ErrDataIncomplete). After any error, and when ctx is
// done, nothing is left running. ErrSettings, ErrNoResources and damage.LacksAccess mean that the
// data is not the cause.
func (s *Server) Start(ctx context.Context, progress func(postgres.Progress)) error {
	return s.startOrCleanUp(ctx, withoutUpstream, progress)
}

// startMode says whether a standby connects to the peer while it starts.
type startMode int

const (
	withoutUpstream startMode = iota
	withUpstream
)

func (s *Server) startOrCleanUp(ctx context.Context, mode startMode, progress func(postgres.Progress)) error {
	release, err := s.Dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("start: %w", err)
	}
	defer release()
	if s.Running() {
		return fmt.Errorf("start: %w", postgres.ErrRunning)
	}
	if err := s.startWithSettings(ctx, mode, postgres.NewReporter("start", progress)); err != nil {
		err = pgexec.ExplainFailure(err)
		bounded, cancel := context.WithTimeout(context.WithoutCancel(ctx), cleanupTimeout)
		defer cancel()
		if stopErr := s.stopLocked(bounded); stopErr != nil {
			err = errors.Join(err, stopErr)
		}
		return fmt.Errorf("start: %w", err)
	}
	return nil
}

func (s *Server) start(ctx context.Context, mode startMode, report postgres.Reporter) (err error) {
	// PostgreSQL may start without the files that it can't use, so they only explain a failure.
	defer func() {
		if err != nil {
			err = errors.Join(err, s.Inspector.CheckAccess())
		}
	}()

	if err := s.Runner.SelectForData(ctx); err != nil {
		return err
	}
	if _, err := s.MajorVersion(ctx); err != nil {
		return err
	}
	if err := s.AcceptSettings(ctx); err != nil {
		return err
	}
	if err := s.Dir.Prepare(); err != nil {
		return err
	}
	report("checking the data directory", 0, 0)
	if err := s.Process.RemoveLeftovers(ctx); err != nil {
		return err
	}
	if unrepaired := s.RepairAccess(); !errors.Is(unrepaired, fs.ErrPermission) { // CheckAccess covers those
		defer func() {
			if err != nil {
				err = errors.Join(err, unrepaired)
			}
		}()
	}
	d, m, err := s.Inspector.InspectWithMarker(ctx)
	if err != nil {
		return err
	}
	if !d.Complete {
		return fmt.Errorf("%s: %w", d.Why, postgres.ErrDataIncomplete)
	}
	if err := s.Runner.RestoreVersionFiles(); err != nil {
		return err
	}
	s.Conf.SetMinimums(d.Minimums)
	s.Conf.LogRaised()
	if m.NeedsUpstream {
		mode = withUpstream
	}
	if err := s.prepareStandby(ctx, mode); err != nil {
		return err
	}
	_, noLabel := os.Stat(filepath.Join(s.Config.DataDir, "backup_label")) // a clone or a rewind leaves one
	crashed := noLabel != nil && !strings.HasPrefix(d.ControlState, "shut down")
	if noLabel != nil {
		if err := s.History.RemoveUnentered(d); err != nil {
			return fmt.Errorf("remove the history of timelines without WAL: %w", err)
		}
	}
	c, err := s.startPostmaster()
	if err != nil {
		return err
	}
	s.log.Info("postgresql started", "pid", c.PID, "timeline", d.Timeline, "previousState", d.ControlState)
	stallLimit := postmaster.RecoveryStallAfter
	if mode == withUpstream {
		stallLimit = postmaster.RecoveryStallUpstream
	}
	if err := s.Process.AwaitSession(ctx, c, stallLimit, report); err != nil {
		if m.NeedsUpstream && errors.Is(err, postgres.ErrSnapshotPending) { // the data is consistent
			return errors.Join(err, s.Dir.MarkData(true, m.What, m.SystemID, false))
		}
		return err
	}
	s.Monitor.Reset(d.Timeline)
	if err := s.finishStart(ctx, c, crashed, report); err != nil {
		return err
	}
	if m.NeedsUpstream {
		return s.Dir.MarkData(true, m.What, m.SystemID, false)
	}
	return nil
}

// startPostmaster starts the server with the settings that can't be overridden.
func (s *Server) startPostmaster() (*postmaster.Child, error) {
	args := []string{"-D", s.Config.DataDir}
	for _, kv := range s.Conf.LockedSettings() {
		args = append(args, "-c", kv[0]+"="+kv[1])
	}
	cmd := s.Runner.Command(syscall.SIGQUIT, "postgres", args...)
	cmd.Env = append(cmd.Env, resetChildOOMScore...)
	c, err := s.Process.StartChild(cmd)
	if err == nil {
		c.Go(s.Process.LimitLog)
		c.Go(func(ctx context.Context) { s.Process.RelayFaults(ctx, c.LogFrom) })
	}
	return c, err
}

// prepareStandby writes the configuration, and makes sure that PostgreSQL starts in recovery.
func (s *Server) prepareStandby(ctx context.Context, mode startMode) error {
	if err := s.Conf.WriteAll(); err != nil {
		return err
	}
	if mode == withUpstream {
		if err := s.Conf.SetUpstream(ctx); err != nil {
			return err
		}
	} else if err := s.Conf.ClearUpstream(); err != nil {
		return err
	}
	if err := statedir.RemoveDurably(filepath.Join(s.Config.DataDir, "recovery.signal")); err != nil {
		return err
	}
	return s.Dir.WriteDurably(filepath.Join(s.Config.DataDir, "standby.signal"), nil)
}

// finishStart does what a standby needs once after each start.
func (s *Server) finishStart(ctx context.Context, c *postmaster.Child, crashed bool, report postgres.Reporter) error {
	return s.Process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if crashed {
			var end record.LSN
			if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_last_wal_replay_lsn())`, &end); err != nil {
				return err
			}
			c.RecoveredTo.Store(uint64(end))
		}
		report("checking replication slots", 0, 0)
		if err := replication.DropUnusedSlots(ctx, conn); err != nil {
			return err
		}
		// A restartpoint updates pg_control with the timeline that has been replayed, and makes the
		// next start fast. It can't end before the checkpointer has published
		// synchronous_standby_names.
		report("writing a restartpoint", 0, 0)
		if err := pgsession.Execute(ctx, conn, `CHECKPOINT`); err != nil {
			return err
		}
		return s.Conf.ApplyLanguage(ctx, conn)
	})
}

const (
	// bareStartTimeout is how long PostgreSQL may take to start without the operator's settings,
	// after it has failed with them.
	bareStartTimeout = time.Minute
	// settingsErrorTTL is how long that result is cached. What the settings need, a library or
	// memory, may be available later.
	settingsErrorTTL = time.Minute
)

// startWithSettings is start, but also finds out whether the operator's settings are what keeps
// PostgreSQL from starting. Otherwise the data would be considered broken, and cloned. PostgreSQL
// is first asked to read the settings. Some errors don't appear there, such as a missing library or
// too little memory. So after a failure it is started without the settings: if that works, they are
// the cause.
func (s *Server) startWithSettings(ctx context.Context, mode startMode, report postgres.Reporter) error {
	if s.settingsError.Err != nil && time.Since(s.settingsError.At) < settingsErrorTTL {
		return s.settingsError.Err
	}
	s.settingsError = postgres.CachedError{}
	before := s.Process.Last()
	err := s.startWithLibraries(ctx, mode, report)
	c := s.Process.Last()
	switch {
	case err == nil || !s.Conf.HasSettings() || ctx.Err() != nil || errors.Is(err, postgres.ErrPrograms):
		return err
	// PostgreSQL hasn't refused anything.
	case c == before || !c.Exited() && pgsession.SQLState(err) != pgsession.UndefinedFile:
		return err
	// Another start could open for sessions just before its replay reaches the same record.
	case strings.Contains(s.Process.LogSince(c.LogFrom), "CONTEXT:  WAL redo at "):
		return err
	}
	if stopErr := s.stopLocked(ctx); stopErr != nil {
		return errors.Join(err, stopErr)
	}
	s.log.Warn("PostgreSQL does not start; trying without postgres.settings", "error", err)
	bounded, cancel := context.WithTimeout(ctx, bareStartTimeout)
	defer cancel()
	if again := s.Conf.WithoutSettings(func() error { return s.start(bounded, mode, report) }); again != nil {
		return errors.Join(err, again) // with the settings, PostgreSQL may not have logged the reason
	}
	s.settingsError = postgres.CachedError{
		Err: fmt.Errorf("%w, but starts without them: correct them: %w", postgres.ErrSettings, err), At: time.Now(),
	}
	return s.settingsError.Err
}

// startWithLibraries is start, repeated without each extension's library that PostgreSQL can't load.
func (s *Server) startWithLibraries(ctx context.Context, mode startMode, report postgres.Reporter) error {
	s.Conf.RetryLibraries()
	for {
		err := s.start(ctx, mode, report)
		if err == nil || !s.Conf.LeaveOutLibrary(err.Error()) {
			return err
		}
		if stopErr := s.stopLocked(ctx); stopErr != nil {
			return errors.Join(err, stopErr)
		}
	}
}
