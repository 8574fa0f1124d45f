package postgres

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
)

// SkipTimelines makes the next promotion of the frozen standby skip n timelines, which the peer may
// have begun. PostgreSQL takes the first number that has no history file, so this writes one for
// each. They describe timelines that branch off at the end of the WAL and are empty, so the data
// directory stays valid if the process dies here. Calling it again changes nothing.
func (s *Server) SkipTimelines(ctx context.Context, n uint32) error {
	if n == 0 {
		return nil
	}
	if err := s.skipTimelines(ctx, n); err != nil {
		return fmt.Errorf("skip timelines: %w", err)
	}
	return nil
}

func (s *Server) skipTimelines(ctx context.Context, n uint32) error {
	end, err := s.replayEnd(ctx)
	if err != nil {
		return err
	}
	o, err := s.Observe(ctx)
	if err != nil {
		return err
	}
	history, err := s.ownHistory(o.Timeline)
	if err != nil {
		return err
	}
	history[len(history)-1].end = end
	var content []byte
	for _, t := range history {
		content = fmt.Appendf(content, "%d\t%s\tno recovery target specified\n", t.timeline, t.end)
	}
	for timeline := o.Timeline + 1; timeline <= o.Timeline+n; timeline++ {
		_, err := os.Lstat(s.historyPath(timeline))
		if errors.Is(err, fs.ErrNotExist) {
			err = s.writeDurably(s.historyPath(timeline), content)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (s *Server) historyPath(timeline uint32) string {
	return filepath.Join(s.walDir(), fmt.Sprintf("%08X.history", timeline))
}

// replayEnd waits until a standby that receives nothing has replayed all its WAL, and returns the
// end of the last complete record.
func (s *Server) replayEnd(ctx context.Context) (end record.LSN, err error) {
	const query = `SELECT to_json(pg_last_wal_replay_lsn()) WHERE ` + awaitsWAL
	err = s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		return poll(ctx, pollStart, func() string { return "WAL is still being replayed" }, func() (bool, error) {
			return queryJSON(ctx, conn, query, &end)
		})
	})
	return end, err
}
