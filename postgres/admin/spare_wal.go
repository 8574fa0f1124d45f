package admin

import (
	"context"
	"errors"
	"io/fs"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgconf"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/timelines"
)

// Spare WAL gives way before applications do: the recycled segments, and those that the slot retains
// for a disconnected standby.
const (
	// slotGrace is how long a shortage and the standby's absence must last to lower the slot's limit.
	slotGrace = 10 * time.Second
	// reclaimEvery is the time between two checkpoints for free space, with unchanged limits.
	reclaimEvery = time.Minute
)

// walState is what the running server reports about its WAL.
type walState struct {
	End                     record.LSN
	SegmentBytes, KeepBytes int64
	// RetainedBytes is the WAL that slots keep within their limit. No checkpoint frees that.
	RetainedBytes int64
	// StandbyAbsent is true if only a disconnected standby's slot retains WAL. PostgreSQL has one limit
	// for all slots, which would also break a clone or a major upgrade.
	StandbyAbsent bool
}

const walStateQuery = `SELECT json_build_object(
	'end', CASE WHEN pg_is_in_recovery() THEN greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn())
		ELSE pg_current_wal_insert_lsn() END,
	'segmentBytes', pg_size_bytes(current_setting('wal_segment_size')),
	'keepBytes', pg_size_bytes(current_setting('wal_keep_size')),
	'retainedBytes', (SELECT max(pg_current_wal_insert_lsn() - restart_lsn)::bigint FROM pg_replication_slots
		WHERE wal_status IN ('reserved', 'extended') AND NOT pg_is_in_recovery()),
	'standbyAbsent', (SELECT bool_and(slot_name = '` + postgres.StandbyName + `' AND NOT active)
		FROM pg_replication_slots WHERE restart_lsn IS NOT NULL OR active))`

func (ad *Admin) readWALState(ctx context.Context) (state walState, err error) {
	ctx, cancel := context.WithTimeout(ctx, walLimitTimeout)
	defer cancel()

	err = ad.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, walStateQuery, &state)
		return err
	})
	return state, err
}

// walShare is the WAL's share of a disk that has applications' databases.
type walShare struct {
	pgconf.WALShare
	// slotDueAt is when SlotBytes falls to Bytes; zero: it needn't.
	slotDueAt time.Time
}

// adjustSlot raises the slot's share immediately, and lowers it after slotGrace.
func (s *walShare) adjustSlot(givesWay bool, now time.Time) {
	rises := s.SlotBytes > 0 && s.Bytes >= s.SlotBytes
	due := !s.slotDueAt.IsZero() && !now.Before(s.slotDueAt)

	switch {
	case !givesWay:
		s.SlotBytes, s.slotDueAt = 0, time.Time{}
	case rises || due:
		s.SlotBytes, s.slotDueAt = s.Bytes, time.Time{}
	case s.slotDueAt.IsZero():
		s.slotDueAt = now.Add(slotGrace)
	}
}

// adjustShare leaves applications the space at which their writes resume.
func (ad *Admin) adjustShare(ctx context.Context, l *walLimit, space walSpace, now time.Time) {
	if len(ad.conf.Applications()) == 0 {
		l.share = walShare{}
		return
	}
	share := &l.share
	share.Bytes = pgconf.NextWALShare(share.Bytes, space.available()-space.ResumeMark())

	withSlot := ad.conf.RenderWALLimit(l.budget, pgconf.WALShare{Bytes: share.Bytes, SlotBytes: share.Bytes})
	slotFits := withSlot == ad.conf.RenderWALLimit(l.budget, pgconf.WALShare{Bytes: share.Bytes})
	if slotFits {
		share.adjustSlot(false, now)
		return
	}

	state, err := ad.readWALState(ctx) // a standby isn't absent unless that is known
	share.adjustSlot(err == nil && state.StandbyAbsent, now)
}

// reclaimWAL frees the WAL that exceeds the limits. PostgreSQL would do so only as it writes more,
// which stopped applications don't.
func (ad *Admin) reclaimWAL(ctx context.Context, l *walLimit, space walSpace, now time.Time) error {
	short := l.share.Bytes > 0 && space.Free < space.ResumeMark()
	if !short || space.walBytes <= pgconf.MinSpareWAL {
		return nil
	}
	state, err := ad.readWALState(ctx)
	if err != nil {
		return nil // the agent reports a server that doesn't respond
	}

	freed, left, err := timelines.New(ad.cfg, ad.dir).TrimSpares(state.End, state.SegmentBytes, pgconf.MinSpareWAL)
	switch {
	case errors.Is(err, fs.ErrNotExist): // a promotion has renamed a file
		return nil
	case err != nil:
		return err
	case freed > 0:
		ad.log.Info("deleted recycled WAL files to leave applications free space", "freedBytes", freed)
		return nil
	}

	const partialSegments = 2 // at both ends of what is needed
	needed := max(state.KeepBytes, state.RetainedBytes) + partialSegments*state.SegmentBytes
	hasOldWAL := space.walBytes-left > max(pgconf.MinSpareWAL, needed)
	if !hasOldWAL || now.Sub(l.checkpointAt) < reclaimEvery {
		return nil
	}

	l.checkpointAt = now
	ctx, cancel := context.WithTimeout(ctx, walLimitTimeout)
	defer cancel()
	if err := ad.Checkpoint(ctx); ctx.Err() == nil {
		return err
	}
	return nil // a slow checkpoint continues without the session
}
