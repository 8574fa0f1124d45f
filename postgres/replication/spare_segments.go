package replication

import (
	"context"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres/pgsession"
)

// minFreeToRetire is space for new WAL files until the checkpoint after a promotion has recycled the
// retired ones. With less, the promotion must recycle them itself.
const minFreeToRetire = 256 << 20

// retireSpares makes the fsyncs of a frozen standby's promotion independent of its number of spare
// WAL segments. After an error, the promotion is only slower.
func (s *Standby) retireSpares(ctx context.Context, conn *pgconn.PgConn, timeline uint32) error {
	earlier, err := s.dir.ReadPromotion()
	if err != nil || unfinished(earlier) { // it may still be running, and about to use the files
		return err
	}
	space, err := s.dir.Space(s.dir.WALDir())
	if err != nil || space.Free < minFreeToRetire {
		return err
	}
	const query = `SELECT json_build_object(
		'end', greatest(pg_last_wal_receive_lsn(), pg_last_wal_replay_lsn()),
		'segmentBytes', pg_size_bytes(current_setting('wal_segment_size')))`
	var wal struct {
		End          record.LSN
		SegmentBytes uint64
	}
	if _, err := pgsession.QueryJSON(ctx, conn, query, &wal); err != nil {
		return err
	}
	spares, err := s.history.Spares(timeline, wal.End, wal.SegmentBytes)
	if err != nil {
		return err
	}
	for _, spare := range spares {
		if err := spare.Retire(); err != nil {
			return err
		}
	}
	return nil
}
