package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/timelines"
)

const (
	// strayTimeout limits the wait for a walreceiver that was started with the upstream that Freeze
	// had already removed. It reacts to a signal within milliseconds.
	strayTimeout = time.Second
	// pollPromotion is how often Promote checks whether the promotion has finished. That takes at
	// least 10 ms, and each check 0.2 ms.
	pollPromotion = 2 * time.Millisecond
	// checkpointAfter delays the checkpoint after a promotion so that it doesn't slow down the
	// first writes.
	checkpointAfter = time.Second
)

// Promote makes the frozen standby a primary for the given epoch. It replays all WAL on the disk
// first. It returns the new timeline and its switch point. ErrNotStandby: it is a primary already.
// ErrNotFrozen: it still receives WAL. After any other error the promotion may have happened, or
// may happen later (ErrUnknownOutcome): Inspect and Observe show which, and StopImmediate settles
// it.
func (s *Standby) Promote(ctx context.Context, epoch uint64) (timeline uint32, switchLSN record.LSN, err error) {
	release, err := s.dir.Acquire(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	defer release()
	c, err := s.process.Current()
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	var marker postgres.Promotion
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) (err error) {
		marker, err = s.requestPromotion(ctx, conn, c, epoch)
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	// Unlike the request, this can be repeated, and the replay of the last WAL may terminate its session.
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) (err error) {
		timeline, switchLSN, err = s.completePromotion(ctx, conn, marker)
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w: %w", postgres.ErrUnknownOutcome, err)
	}
	s.log.Debug("promoted", "epoch", epoch, "timeline", timeline, "switchLSN", switchLSN)
	s.monitor.NoteTimeline(timeline)
	c.Go(s.checkpointLater)
	return timeline, switchLSN, nil
}

// requestPromotion writes the marker of an unfinished promotion, and tells PostgreSQL to end recovery.
func (s *Standby) requestPromotion(
	ctx context.Context, conn *pgconn.PgConn, c *postmaster.Child, epoch uint64,
) (postgres.Promotion, error) {
	marker := postgres.Promotion{Epoch: epoch}
	if err := pgsession.MustBeStandby(ctx, conn); err != nil {
		return marker, err
	}
	if err := s.mustBeFrozen(ctx, conn, c); err != nil {
		return marker, err
	}
	s.prewarmForPromotion(c)
	var control uint32
	const query = `SELECT to_json(greatest(c.timeline_id, r.min_recovery_end_timeline)) ` +
		`FROM pg_control_checkpoint() c, pg_control_recovery() r`
	if _, err := pgsession.QueryJSON(ctx, conn, query, &control); err != nil {
		return marker, err
	}
	marker.FromTimeline = s.monitor.NoteTimeline(control)
	if err := s.retireSpares(ctx, conn, marker.FromTimeline); err != nil {
		if conn.IsClosed() {
			return marker, err
		}
		s.log.Warn("can't rename spare WAL files; the promotion may take longer", "error", err)
	}
	if err := s.dir.WriteMarker(s.dir.PromotionMarkerPath(), marker); err != nil {
		return marker, err
	}
	if err := pgsession.Execute(ctx, conn, `SELECT pg_promote(false)`); err != nil {
		return marker, fmt.Errorf("%w: %w", postgres.ErrUnknownOutcome, err)
	}
	return marker, nil
}

// completePromotion waits for the end of recovery, and adds the new timeline to the marker.
func (s *Standby) completePromotion(
	ctx context.Context, conn *pgconn.PgConn, marker postgres.Promotion,
) (uint32, record.LSN, error) {
	if err := s.awaitPrimary(ctx, conn); err != nil {
		return 0, 0, err
	}
	var err error
	if marker.Timeline, err = timelines.CurrentTimeline(ctx, conn); err != nil {
		return 0, 0, err
	}
	if marker.Timeline <= marker.FromTimeline {
		return 0, 0, fmt.Errorf("the timeline did not increase: it is %d and was %d", marker.Timeline, marker.FromTimeline)
	}
	if marker.FromTimeline, marker.SwitchLSN, err = s.history.SwitchPoint(marker.Timeline); err != nil {
		return 0, 0, err
	}
	if err := s.dir.WriteMarker(s.dir.PromotionMarkerPath(), marker); err != nil {
		return 0, 0, err
	}
	return marker.Timeline, marker.SwitchLSN, nil
}

// mustBeFrozen returns ErrNotFrozen if the standby has an upstream or a walreceiver. It doesn't
// check primary_conninfo, because a session notices a reload later than Freeze returns.
//
// The process that starts walreceivers notices it late as well, and may have started one more. That
// one has no password and receives nothing, but may take long to find that out if the peer is
// silent. So it is terminated here.
func (s *Standby) mustBeFrozen(ctx context.Context, conn *pgconn.PgConn, c *postmaster.Child) error {
	if _, err := os.Stat(s.conf.UpstreamPassfile()); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(postgres.ErrNotFrozen, err)
	}
	ctx, cancel := context.WithTimeout(ctx, strayTimeout)
	defer cancel()
	if err := s.awaitNoWalReceiver(ctx, conn, c, 0); err != nil {
		return fmt.Errorf("%w: %w", postgres.ErrNotFrozen, err)
	}
	return nil
}

// awaitPrimary waits for the end of recovery.
func (s *Standby) awaitPrimary(ctx context.Context, conn *pgconn.PgConn) error {
	what := func() string { return "recovery has not finished" }
	return postgres.Poll(ctx, pollPromotion, what, func() (bool, error) {
		err := pgsession.MustBePrimary(ctx, conn)
		if errors.Is(err, postgres.ErrNotPrimary) {
			return false, nil
		}
		return err == nil, err
	})
}

// checkpointLater runs a checkpoint a while after a promotion, and switches away from a WAL segment
// that is shared by many timelines. It returns early if the postmaster exits. Until the checkpoint,
// pg_control has the old timeline, and pg_rewind before version 16 would find nothing to rewind on
// the other node. PostgreSQL's own checkpoint after a promotion takes minutes, by design.
func (s *Standby) checkpointLater(ctx context.Context) {
	t := time.NewTimer(checkpointAfter)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return
	}
	if err := s.history.PruneRetired(); err != nil {
		s.log.Warn("can't delete spare WAL files; the checkpoint will recycle them", "error", err)
	}
	err := s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return errors.Join(s.leaveSharedSegment(ctx, conn), pgsession.Execute(ctx, conn, `CHECKPOINT`))
	})
	if err != nil && ctx.Err() == nil {
		s.log.Warn("checkpoint after promotion failed", "error", err)
	}
}

// PrewarmedTTL is how long prewarmed sessions are kept after a promotion has begun. They are
// needed within milliseconds. An unused one does harm: among the replication clients, for example,
// it could be mistaken for one that acknowledges commits.
const PrewarmedTTL = 5 * time.Second

// Prewarm starts opening the sessions that this standby will need if it is promoted, unless they
// are open. They stay until then. If one fails, the method that needs it opens its own.
func (s *Standby) Prewarm() {
	if c, err := s.process.Current(); err == nil {
		s.prewarm(c)
	}
}

func (s *Standby) prewarm(c *postmaster.Child) {
	c.Prewarmed.Ensure(c.Context, postmaster.ForSentinel, s.primary.sentinelSession)
	c.Prewarmed.Ensure(c.Context, postmaster.ForEpoch, s.primary.warmEpochSession)
}

// prewarmForPromotion adds the replication connection, which a standby must not have for long. It
// is opened while PostgreSQL finishes recovery, which waits for the disk.
func (s *Standby) prewarmForPromotion(c *postmaster.Child) {
	s.prewarm(c)
	c.Prewarmed.Ensure(c.Context, postmaster.ForSolo, s.primary.soloSession)
	time.AfterFunc(PrewarmedTTL, c.Prewarmed.Close)
}
