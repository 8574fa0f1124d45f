package replication

import (
	"context"
	"fmt"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/timelines"
)

// CheckUpstream asks the peer, which must be a primary, whether this standby can follow it. It
// changes nothing, and may be called before or after Follow. nil means yes. ErrDiverged: this node
// has WAL that is not part of the peer's history. ErrWALRemoved: the peer no longer has the WAL
// that comes next. ErrForeign: it is another database. Any other error: the peer is unreachable.
func (s *Standby) CheckUpstream(ctx context.Context) error {
	if err := s.checkUpstream(ctx); err != nil {
		return fmt.Errorf("check upstream: %w", err)
	}
	return nil
}

func (s *Standby) checkUpstream(ctx context.Context) error {
	o, err := s.monitor.Observe(ctx)
	if err != nil {
		return err
	}
	if !o.InRecovery {
		return postgres.ErrNotStandby
	}
	d, err := s.inspector.Inspect(ctx)
	if err != nil {
		return err
	}
	conn, err := s.dialer.PeerStream(ctx)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	peer, err := timelines.QueryPeer(ctx, conn)
	if err != nil {
		return err
	}
	have := max(o.ReceiveLSN, o.ReplayLSN)
	if err := timelines.CheckFollowable(peer, d.SystemID, o.Timeline, have); err != nil {
		return err
	}
	if o.Timeline == peer.Timeline && have == peer.Flushed {
		return nil // nothing comes next yet, and a peer with nothing to send is silent for seconds
	}
	return timelines.TryStream(ctx, conn, o.Timeline, have, d.WALSegmentBytes)
}
