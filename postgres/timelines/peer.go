package timelines

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
)

// Peer is the peer's position and history.
type Peer struct {
	SystemID uint64
	Timeline uint32
	// Flushed is the end of WAL on a primary's disk.
	Flushed record.LSN
	// Forks lists the timelines before timeline.
	Forks []Span
}

// endOf returns where the peer's history left the given timeline. It reports false for the current
// timeline, and for one that the peer never was on.
func (p Peer) endOf(timeline uint32) (record.LSN, bool) {
	for _, f := range p.Forks {
		if f.Timeline == timeline {
			return f.End, true
		}
	}
	return 0, false
}

// CheckFollowable checks whether a standby with the given end of WAL is part of the peer's history.
func CheckFollowable(peer Peer, systemID uint64, timeline uint32, have record.LSN) error {
	if peer.SystemID != systemID {
		return fmt.Errorf("%w: %d there, %d here", postgres.ErrForeign, peer.SystemID, systemID)
	}
	if timeline == peer.Timeline {
		if have > peer.Flushed {
			return fmt.Errorf("%w: timeline %d ends at %v there, at %v here", postgres.ErrDiverged, timeline, peer.Flushed, have)
		}
		return nil
	}
	end, ok := peer.endOf(timeline)
	switch {
	case !ok:
		return fmt.Errorf("%w: timeline %d here is unknown to the peer, which is on %d", postgres.ErrDiverged, timeline,
			peer.Timeline)
	case have > end:
		return fmt.Errorf("%w: the peer left timeline %d at %v, but here it continues to %v", postgres.ErrDiverged,
			timeline, end, have)
	}
	return nil
}

// QueryPeer asks for the peer's identity and history.
func QueryPeer(ctx context.Context, conn *pgconn.PgConn) (Peer, error) {
	p, err := IdentifySystem(ctx, conn)
	if err != nil || p.Timeline == 1 {
		return p, err
	}
	row, err := pgsession.OneRow(ctx, conn, fmt.Sprintf("TIMELINE_HISTORY %d", p.Timeline), 2)
	if err != nil {
		return p, err
	}
	p.Forks, err = parseHistory(row[1])
	return p, err
}

// IdentifySystem runs IDENTIFY_SYSTEM on a replication connection. The result has no history.
func IdentifySystem(ctx context.Context, conn *pgconn.PgConn) (Peer, error) {
	row, err := pgsession.OneRow(ctx, conn, "IDENTIFY_SYSTEM", 3)
	if err != nil {
		return Peer{}, err
	}
	id, err1 := strconv.ParseUint(string(row[0]), 10, 64)
	timeline, err2 := strconv.ParseUint(string(row[1]), 10, 32)
	flushed, err3 := record.ParseLSN(string(row[2]))
	if err := errors.Join(err1, err2, err3); err != nil {
		return Peer{}, fmt.Errorf("IDENTIFY_SYSTEM: %w", err)
	}
	return Peer{SystemID: id, Timeline: uint32(timeline), Flushed: flushed}, nil
}
