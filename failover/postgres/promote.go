package postgres

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
)

const (
	// strayWithin bounds the wait for a walreceiver that was started with the upstream that Freeze
	// had already removed. It reacts to a signal within milliseconds.
	strayWithin = time.Second
	// pollPromotion is how often Promote checks whether the promotion has finished. That takes at
	// least 10 ms, and each check 0.2 ms.
	pollPromotion = 2 * time.Millisecond
	// checkpointAfter delays the checkpoint after a promotion so that it doesn't slow down the
	// first writes.
	checkpointAfter = time.Second
)

// Promote makes the frozen standby a primary for the given epoch. It replays all WAL on the disk
// first. It returns the new timeline and where that left its parent. ErrNotStandby: it is a primary
// already. ErrNotFrozen: it still receives WAL. After any other error the promotion may have
// happened, or may happen later (ErrUnknownOutcome): Inspect and Observe show which, and
// StopImmediate puts an end to it.
func (s *Server) Promote(ctx context.Context, epoch uint64) (timeline uint32, switchLSN record.LSN, err error) {
	release, err := s.acquire(ctx)
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	defer release()
	c, err := s.current()
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	err = s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		timeline, switchLSN, err = s.promote(ctx, conn, c, epoch)
		return err
	})
	if err != nil {
		return 0, 0, fmt.Errorf("promote: %w", err)
	}
	s.log.Info("promoted", "epoch", epoch, "timeline", timeline, "switchLSN", switchLSN)
	s.monitor.sawTimeline(timeline)
	c.goBackground(s.checkpointLater)
	return timeline, switchLSN, nil
}

func (s *Server) promote(ctx context.Context, conn *pgconn.PgConn, c *child, epoch uint64) (uint32, record.LSN, error) {
	if err := mustBeStandby(ctx, conn); err != nil {
		return 0, 0, err
	}
	if err := s.mustBeFrozen(ctx, conn, c); err != nil {
		return 0, 0, err
	}
	s.prewarmForPromotion(c)
	var control uint32
	const query = `SELECT to_json(greatest(c.timeline_id, r.min_recovery_end_timeline)) FROM pg_control_checkpoint() c, pg_control_recovery() r`
	if _, err := queryJSON(ctx, conn, query, &control); err != nil {
		return 0, 0, err
	}
	marker := Promotion{Epoch: epoch, FromTimeline: s.monitor.sawTimeline(control)}
	if err := s.writeMarker(s.promotionMarkerPath(), marker); err != nil {
		return 0, 0, err
	}
	if err := Execute(ctx, conn, `SELECT pg_promote(false)`); err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	if err := s.awaitPrimary(ctx, conn); err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	var err error
	if marker.Timeline, err = currentTimeline(ctx, conn); err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	if marker.Timeline <= marker.FromTimeline {
		return 0, 0, fmt.Errorf("%w: the timeline is %d after %d: it did not go up", ErrUnknownOutcome, marker.Timeline, marker.FromTimeline)
	}
	parent, at, err := s.readHistory(marker.Timeline)
	if err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	marker.FromTimeline, marker.SwitchLSN = parent, at
	if err := s.writeMarker(s.promotionMarkerPath(), marker); err != nil {
		return 0, 0, fmt.Errorf("%w: %w", ErrUnknownOutcome, err)
	}
	return marker.Timeline, marker.SwitchLSN, nil
}

// mustBeFrozen returns ErrNotFrozen if the standby has an upstream or a walreceiver. It doesn't
// check primary_conninfo, because a session notices a reload later than Freeze returns.
//
// The process that starts walreceivers notices it late as well, and may have started one more. That
// one has no password and receives nothing, but may take long to find that out if the peer is
// silent. So it is ended here.
func (s *Server) mustBeFrozen(ctx context.Context, conn *pgconn.PgConn, c *child) error {
	if _, err := os.Stat(s.upstreamPassfile()); !errors.Is(err, fs.ErrNotExist) {
		return errors.Join(ErrNotFrozen, err)
	}
	ctx, cancel := context.WithTimeout(ctx, strayWithin)
	defer cancel()
	if err := s.awaitNoWalReceiver(ctx, conn, c, 0); err != nil {
		return fmt.Errorf("%w: %w", ErrNotFrozen, err)
	}
	return nil
}

// awaitPrimary waits for the end of recovery.
func (s *Server) awaitPrimary(ctx context.Context, conn *pgconn.PgConn) error {
	what := func() string { return "recovery has not ended" }
	return poll(ctx, pollPromotion, what, func() (bool, error) {
		err := mustBePrimary(ctx, conn)
		if errors.Is(err, ErrNotPrimary) {
			return false, nil
		}
		return err == nil, err
	})
}

// currentTimeline asks a primary for the timeline that it writes. pg_control lags until the next
// checkpoint, but the name of the current WAL file doesn't.
func currentTimeline(ctx context.Context, conn *pgconn.PgConn) (uint32, error) {
	var name string
	if _, err := queryJSON(ctx, conn, `SELECT to_json(pg_walfile_name(pg_current_wal_lsn()))`, &name); err != nil {
		return 0, err
	}
	return timelineOfFile(name)
}

// timelineOfFile returns the timeline from a WAL file's name, which begins with it in eight digits.
func timelineOfFile(name string) (uint32, error) {
	if len(name) < 8 {
		return 0, fmt.Errorf("WAL file name %q is too short", name)
	}
	n, err := strconv.ParseUint(name[:8], 16, 32)
	return uint32(n), err
}

// readHistory returns a timeline's parent and where the two parted, from the last line of its
// history file.
func (s *Server) readHistory(timeline uint32) (parent uint32, at record.LSN, err error) {
	forks, err := s.readForks(timeline)
	if err != nil {
		return 0, 0, err
	}
	if len(forks) == 0 {
		return 0, 0, fmt.Errorf("history of timeline %d is empty", timeline)
	}
	last := forks[len(forks)-1]
	return last.timeline, last.end, nil
}

// readForks returns all timelines before the given one, from its history file.
func (s *Server) readForks(timeline uint32) ([]ended, error) {
	b, err := os.ReadFile(s.historyPath(timeline))
	if err != nil {
		return nil, err
	}
	return parseHistory(b)
}

// ended is a timeline and where its successor left it.
type ended struct {
	timeline uint32
	end      record.LSN
}

// parseHistory reads a timeline history file. Its lines have a timeline, a switch point and a
// reason; # begins a comment.
func parseHistory(b []byte) ([]ended, error) {
	var forks []ended
	for lines := bufio.NewScanner(bytes.NewReader(b)); lines.Scan(); {
		fields := strings.Fields(lines.Text())
		if len(fields) == 0 || strings.HasPrefix(fields[0], "#") {
			continue
		}
		if len(fields) < 2 {
			return nil, fmt.Errorf("timeline history line %q has no switch point", lines.Text())
		}
		timeline, err := strconv.ParseUint(fields[0], 10, 32)
		if err != nil {
			return nil, fmt.Errorf("timeline history: %w", err)
		}
		at, err := record.ParseLSN(fields[1])
		if err != nil {
			return nil, fmt.Errorf("timeline history: %w", err)
		}
		forks = append(forks, ended{uint32(timeline), at})
	}
	return forks, nil
}

// checkpointLater runs a checkpoint a while after a promotion, and leaves a WAL segment that is
// shared by many timelines. It stops if the postmaster ends first. Until the checkpoint, pg_control
// has the old timeline, and pg_rewind before version 16 would find nothing to rewind on the other
// node. PostgreSQL's own checkpoint after a promotion takes minutes, by design.
func (s *Server) checkpointLater(ctx context.Context) {
	t := time.NewTimer(checkpointAfter)
	defer t.Stop()
	select {
	case <-t.C:
	case <-ctx.Done():
		return
	}
	err := s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		return errors.Join(s.leaveSharedSegment(ctx, conn), Execute(ctx, conn, `CHECKPOINT`))
	})
	if err != nil && ctx.Err() == nil {
		s.log.Warn("checkpoint after promotion", "error", err)
	}
}
