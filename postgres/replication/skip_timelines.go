package replication

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// SkipTimelines makes the next promotion of the frozen standby skip n timelines, which the peer may
// have begun. PostgreSQL takes the first number that has no history file, so this writes one for
// each. They describe timelines that branch off at the end of the WAL and are empty, so the data
// directory stays valid if the process dies here. Calling it again changes nothing.
func (s *Standby) SkipTimelines(ctx context.Context, n uint32) error {
	if n == 0 {
		return nil
	}
	if err := s.skipTimelines(ctx, n); err != nil {
		return fmt.Errorf("skip timelines: %w", err)
	}
	return nil
}

func (s *Standby) skipTimelines(ctx context.Context, n uint32) error {
	end, err := s.replayEnd(ctx)
	if err != nil {
		return err
	}
	o, err := s.monitor.Observe(ctx)
	if err != nil {
		return err
	}
	history, err := s.history.History(o.Timeline)
	if err != nil {
		return err
	}
	history[len(history)-1].End = end
	var content []byte
	for _, t := range history {
		content = fmt.Appendf(content, "%d\t%s\tno recovery target specified\n", t.Timeline, t.End)
	}
	for timeline := o.Timeline + 1; timeline <= o.Timeline+n; timeline++ {
		_, err := os.Lstat(s.history.HistoryPath(timeline))
		if errors.Is(err, fs.ErrNotExist) {
			err = s.dir.WriteDurably(s.history.HistoryPath(timeline), content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// replayEnd waits until a standby that receives nothing has replayed all its WAL, and returns the
// end of the last complete record.
func (s *Standby) replayEnd(ctx context.Context) (end record.LSN, err error) {
	const query = `SELECT to_json(pg_last_wal_replay_lsn()) WHERE ` + awaitsWAL
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return postgres.Poll(
			ctx,
			postmaster.PollStart,
			func() string { return "WAL is still being replayed" },
			func() (bool, error) {
				return pgsession.QueryJSON(ctx, conn, query, &end)
			},
		)
	})
	return end, err
}
