package replication

import (
	"context"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres/pgsession"
)

// timelinesOfSegment is the number of timelines that may share a WAL segment before a promotion
// switches to the next segment. More than two failovers within one segment are rare, so the cost
// rarely arises: the rest of the segment, at most WALSegmentMB, is written and sent.
const timelinesOfSegment = 2

// leaveSharedSegment continues in the next WAL segment if the current one exists on many timelines.
// PostgreSQL keeps and removes WAL by segment number, and each promotion begins with a copy of the
// current segment. So a cluster that fails over repeatedly but writes little would keep one more
// segment each time, until it has written wal_keep_size of WAL, and pg_rewind copies them all. With
// this limit there is at most a little more than three times wal_keep_size.
func (s *Standby) leaveSharedSegment(ctx context.Context, conn *pgconn.PgConn) error {
	var name string
	if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_walfile_name(pg_current_wal_lsn()))`,
		&name); err != nil {
		return err
	}
	const digitsOfTimeline = 8
	files, err := os.ReadDir(s.dir.WALDir())
	copies := 0
	for _, f := range files {
		if len(f.Name()) == len(name) && f.Name()[digitsOfTimeline:] == name[digitsOfTimeline:] {
			copies++
		}
	}
	if err != nil || copies <= timelinesOfSegment {
		return err
	}
	s.log.Info("leaving a WAL segment that exists on many timelines", "segment", name, "timelines", copies)
	return pgsession.Execute(ctx, conn, `SELECT pg_switch_wal()`)
}
