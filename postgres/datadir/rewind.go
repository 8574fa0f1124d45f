package datadir

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/statedir"
	"kineshim/postgres/timelines"
)

const (
	// pollPeerCheckpoint is how often Rewind checks whether the peer's pg_control has its new
	// timeline.
	pollPeerCheckpoint = 250 * time.Millisecond
	// peerCheckpointTimeout limits that wait. The peer starts a checkpoint a few seconds after its
	// promotion.
	peerCheckpointTimeout = 2 * time.Minute
)

// Rewind rewinds the data directory to the fork point with the peer's history, so that it can
// follow the peer. PostgreSQL must be stopped (ErrRunning otherwise), the data directory complete
// (ErrDataIncomplete) and the peer running. WAL that only this node has is first copied to
// StateDir/diverged.
//
// Everything that can be checked is checked before anything is changed, and such an error leaves
// the data directory as it was. A server that wasn't stopped cleanly must finish its recovery
// first. That writes WAL of its own, perhaps on a timeline that the peer continues. From then on,
// an error or a canceled ctx leaves the data directory unusable. Inspect and Start know that, and
// Clone repairs it. If the data is still usable after ErrNoPeer or ErrNoResources, another attempt
// may succeed. After ErrWALRemoved the data is unchanged, and needs a Clone.
func (b *Builder) Rewind(ctx context.Context, progress func(postgres.Progress)) error {
	return b.rewindLocked(ctx, rewindJob{report: postgres.NewReporter("rewind", progress)})
}

// RewindIfSmaller is Rewind, but returns ErrCloneIsSmaller, with the data unchanged, if a clone would
// transfer less, and leave plenty of free space beside the old data.
func (b *Builder) RewindIfSmaller(ctx context.Context, progress func(postgres.Progress)) error {
	return b.rewindLocked(ctx, rewindJob{onlyIfSmaller: true, report: postgres.NewReporter("rewind", progress)})
}

// rewindJob is one attempt to rewind.
type rewindJob struct {
	onlyIfSmaller bool
	report        postgres.Reporter
	// recoveredFrom is the checkpoint from which this attempt has finished a recovery; 0 if it hasn't.
	recoveredFrom record.LSN
}

func (b *Builder) rewindLocked(ctx context.Context, job rewindJob) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("rewind: %w", err)
	}
	defer release()
	if err := b.rewind(ctx, job); err != nil {
		return fmt.Errorf("rewind: %w", pgexec.ExplainFailure(err))
	}
	return nil
}

func (b *Builder) rewind(ctx context.Context, job rewindJob) error {
	if b.process.Running() {
		return postgres.ErrRunning
	}
	if _, err := b.runner.MajorVersion(ctx); err != nil {
		return err
	}
	if err := b.dir.Prepare(); err != nil {
		return err
	}
	if err := b.process.RemoveLeftovers(ctx); err != nil {
		return err
	}
	// pg_rewind would stop halfway at a file that it may not write, and only a clone repairs that.
	if err := b.inspector.ensureAccess(); err != nil {
		return err
	}
	d, err := b.inspector.Inspect(ctx)
	if err != nil {
		return err
	}
	if !d.Complete {
		return fmt.Errorf("%s: %w", d.Why, postgres.ErrDataIncomplete)
	}
	if err := b.runner.RestoreVersionFiles(); err != nil {
		return err
	}
	b.conf.SetMinimums(d.Minimums)
	if err := b.conf.WithoutSettings(b.conf.WriteAll); err != nil { // invalid settings must not make the data unusable
		return err
	}
	job.report("querying the peer", 0, 0)
	peer, err := b.checkPeer(ctx, d)
	switch {
	case errors.Is(err, postgres.ErrForeign) || errors.Is(err, postgres.ErrOtherMajor) ||
		errors.Is(err, postgres.ErrPrograms):
		return err
	case err != nil:
		return fmt.Errorf("%w: %w", postgres.ErrNoPeer, err)
	}
	if d.Timeline == peer.Timeline { // a standby got all its WAL on that timeline from the peer
		b.log.Info("nothing to rewind: the data are on the peer's timeline", "timeline", d.Timeline)
		return nil
	}
	// pg_rewind doesn't check this. It reports any other problem with the peer itself.
	if err := b.checkPeersWAL(ctx, d, peer); errors.Is(err, postgres.ErrWALRemoved) {
		return err
	}
	if err := b.dir.WriteFile(b.dir.ToolPassfile(), b.conf.RenderPassfile()); err != nil { // the accepted password
		return err
	}
	if !d.Rewindable() {
		job.recoveredFrom = d.Checkpoint
		if err := b.history.KeepDiverged(d, peer); err != nil { // before a recovery that may fail, and that removes old WAL
			return err
		}
		job.report("recovery", 0, 0)
		if err := b.runDestructive(ctx, d.SystemID, func() error { return b.recoverSingleUser(ctx) }); err != nil {
			return err
		}
		systemID := d.SystemID
		if d, err = b.inspector.Inspect(ctx); err == nil && d.SystemID != systemID {
			err = fmt.Errorf("after its recovery: %s", d.Why)
		}
		if err != nil {
			return err
		}
	}
	return b.runRewind(ctx, d, peer, job)
}

// runDestructive runs a program that leaves the data unusable unless the whole rewind succeeds. If
// the program never started, the data is unchanged.
func (b *Builder) runDestructive(ctx context.Context, systemID uint64, run func() error) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	var before statedir.DataMarker
	if _, err := statedir.ReadMarker(b.dir.DataMarkerPath(), &before); err != nil {
		return err
	}
	if err := b.dir.MarkData(false, "rewind", systemID, false); err != nil {
		return err
	}
	err := run()
	if errors.Is(err, pgexec.ErrNotStarted) {
		return errors.Join(err, b.dir.WriteMarker(b.dir.DataMarkerPath(), before))
	}
	return err
}

// recoverSingleUser replays all WAL in a server without network and stops it cleanly, with a
// checkpoint on the current timeline. pg_rewind could do that too, but not while standby.signal
// exists, and in version 14 not with kineshim's configuration.
func (b *Builder) recoverSingleUser(ctx context.Context) error {
	if err := statedir.RemoveDurably(filepath.Join(b.cfg.DataDir, "standby.signal")); err != nil {
		return err
	}
	if err := b.conf.ClearUpstream(); err != nil {
		return err
	}
	// With synchronous_standby_names set, a commit would wait forever; nothing commits here.
	cmd := b.runner.Command(syscall.SIGKILL, "postgres", "--single", "-D", b.cfg.DataDir,
		"-c", "config_file="+b.conf.ConfPath(), "-c", "synchronous_standby_names=", "-c", pgconf.LanguageSetting+"=C",
		"template1")
	return b.runner.RunCommand(ctx, cmd, nil)
}

// checkPeer makes sure that the peer is a copy of the same database, and waits until the peer's
// pg_control has its current timeline. Before version 16, pg_rewind relies on pg_control, which has
// the old timeline until the first checkpoint after a promotion, and would find nothing to do.
func (b *Builder) checkPeer(ctx context.Context, d postgres.DataState) (timelines.Peer, error) {
	stream, err := b.dialer.PeerStream(ctx)
	if err != nil {
		return timelines.Peer{}, err
	}
	defer pgsession.CloseSession(stream)
	if err := b.runner.SelectForPeer(ctx, stream); err != nil {
		return timelines.Peer{}, err
	}
	peer, err := timelines.QueryPeer(ctx, stream)
	if err != nil {
		return peer, err
	}
	if peer.SystemID != d.SystemID {
		return peer, fmt.Errorf("%w: %d there, %d here", postgres.ErrForeign, peer.SystemID, d.SystemID)
	}
	conn, err := b.connectPeer(ctx)
	if err != nil {
		return peer, err
	}
	defer pgsession.CloseSession(conn)
	return peer, awaitPeerCheckpoint(ctx, conn)
}

func (b *Builder) connectPeer(ctx context.Context) (*pgconn.PgConn, error) {
	return b.dialer.ConnectPeer(ctx, "postgres",
		pgwire.SessionSettings(map[string]string{"application_name": "kineshim_check", "search_path": "pg_catalog"}))
}

func (b *Builder) checkPeersWAL(ctx context.Context, d postgres.DataState, peer timelines.Peer) error {
	stream, err := b.dialer.PeerStream(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(stream)
	return b.history.CheckWALSinceFork(ctx, stream, d, peer)
}

func awaitPeerCheckpoint(ctx context.Context, conn *pgconn.PgConn) error {
	ctx, cancel := context.WithTimeout(ctx, peerCheckpointTimeout)
	defer cancel()
	what := func() string { return "the peer has not finished a checkpoint since its promotion" }
	return postgres.Poll(ctx, pollPeerCheckpoint, what, func() (bool, error) {
		now, err := timelines.CurrentTimeline(ctx, conn)
		if err != nil {
			return false, err
		}
		var control uint32
		_, err = pgsession.QueryJSON(ctx, conn, `SELECT to_json(timeline_id) FROM pg_control_checkpoint()`, &control)
		return control == now, err
	})
}

// pgRewind runs the program against the peer.
func (b *Builder) pgRewind(ctx context.Context, onLine func(string), more ...string) error {
	// With less memory, the list of files needs a temporary one, which temp_file_limit can forbid.
	source := b.conf.PeerConninfo("kineshim_rewind", b.dialer.PeerAddress(ctx)) +
		" dbname=postgres options='-c work_mem=4MB'"
	args := []string{"-D", b.cfg.DataDir, "--no-ensure-shutdown", "--progress", "--source-server=" + source}
	return b.runner.RunCommand(ctx, b.runner.Command(syscall.SIGKILL, "pg_rewind", append(args, more...)...), onLine)
}

// runRewind begins with a dry run, so that errors appear before anything has been touched.
func (b *Builder) runRewind(ctx context.Context, d postgres.DataState, peer timelines.Peer, job rewindJob) error {
	job.report("dry run", 0, 0)
	plan, err := b.planRewind(ctx)
	if err != nil {
		return err
	}

	switch {
	case job.recoveredFrom != 0: // the diverged WAL was kept before the recovery
		err = plan.checkRewindsTo(job.recoveredFrom)
	case job.onlyIfSmaller && b.prefersClone(ctx, plan):
		err = postgres.ErrCloneIsSmaller
	default:
		err = b.history.KeepDiverged(d, peer)
	}
	if err != nil {
		return err
	}

	b.log.Info("rewinding", "to", b.cfg.PeerHost(), "timeline", d.Timeline, "bytes", plan.copyBytes)
	job.report("rewinding", 0, 0)
	err = b.runDestructive(ctx, d.SystemID, func() error {
		return b.pgRewind(ctx, func(line string) {
			if done, total, ok := pgexec.ParseKilobytes(line); ok {
				job.report("rewinding", done, total)
			}
		})
	})
	if err != nil {
		return err
	}
	if err := statedir.RemoveDurably(b.dir.PromotionMarkerPath()); err != nil {
		return err
	}
	// Its configuration may have been copied from the peer.
	if err := b.conf.EmptyAutoConf(); err != nil {
		return err
	}
	if err := os.RemoveAll(b.cfg.DataDir + statedir.NewSuffix); err != nil {
		return err
	}
	return b.dir.MarkData(true, "rewind", d.SystemID, true)
}

// FinishRecovery lets Start succeed again after ErrSnapshotPending. It replays all WAL in a server
// in single-user mode, and stops it cleanly. That writes WAL which the peer doesn't have, so only
// the node that the record names as the primary may do it.
func (b *Builder) FinishRecovery(ctx context.Context) error {
	release, err := b.dir.Acquire(ctx)
	if err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	defer release()
	if b.process.Running() {
		return fmt.Errorf("finish recovery: %w", postgres.ErrRunning)
	}

	if err := b.markRecoveryFinished(); err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	if err := b.recoverSingleUser(ctx); err != nil {
		return fmt.Errorf("finish recovery: %w", err)
	}
	return nil
}

func (b *Builder) markRecoveryFinished() error {
	marker, err := b.dir.ReadPromotion()
	if err != nil {
		return err
	}

	marker.FinishedRecovery = true
	return b.dir.WriteMarker(b.dir.PromotionMarkerPath(), marker)
}
