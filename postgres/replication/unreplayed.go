package replication

import (
	"context"
	"fmt"
	"io/fs"
	"os"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/walcheck"
)

// CheckWAL reads the WAL that the standby has received and not yet replayed. It returns a
// damage.Finding for a record that looks invalid, and any other error if that is unknown. It changes
// nothing, takes no lock, and has no timeout.
//
// PostgreSQL takes an invalid record for the end of the WAL. Without this check: the standby
// acknowledges a commit, its disk changes one byte before the replay, the primary fails, and the
// promotion succeeds without that commit.
func (s *Standby) CheckWAL(ctx context.Context) error {
	return s.checkWAL(ctx, os.DirFS(s.dir.WALDir()))
}

func (s *Standby) checkWAL(ctx context.Context, dir fs.FS) error {
	var (
		wal           walcheck.WAL
		replayed, end record.LSN
	)
	err := s.process.WithSession(ctx, func(conn *pgconn.PgConn) (err error) {
		if err := pgsession.MustBeStandby(ctx, conn); err != nil {
			return err
		}
		if replayed, end, err = s.lastWAL(ctx, conn); err != nil {
			return err
		}
		wal, err = describeWAL(ctx, conn, dir)
		return err
	})
	if err != nil {
		return fmt.Errorf("read the WAL positions: %w", err)
	}

	for replayed < end {
		broken, err := wal.Scan(ctx, replayed, end)
		if broken == nil {
			return err
		}

		// The replay continues meanwhile, and a restartpoint recycles the files that it has passed.
		if replayed, err = s.replayPosition(ctx); err != nil {
			return fmt.Errorf("%s after %s; read the replay's position: %w", broken.Why, broken.At, err)
		}
		if replayed <= broken.At {
			return damage.CorruptWAL(broken.At, end, broken.File+": "+broken.Why)
		}
	}
	return nil
}

// ResumeReplay undoes pg_wal_replay_pause.
func (s *Standby) ResumeReplay(ctx context.Context) error {
	return s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		return pgsession.Execute(ctx, conn, `SELECT pg_wal_replay_resume()`)
	})
}

func (s *Standby) replayPosition(ctx context.Context) (replayed record.LSN, err error) {
	err = s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_last_wal_replay_lsn())`, &replayed)
		return err
	})
	return replayed, err
}

func describeWAL(ctx context.Context, conn *pgconn.PgConn, dir fs.FS) (walcheck.WAL, error) {
	const query = `SELECT json_build_object('major', current_setting('server_version_num')::int / 10000,
		'segmentBytes', bytes_per_wal_segment, 'pageBytes', wal_block_size, 'alignment', max_data_alignment,
		'systemID', system_identifier)
		FROM pg_control_init(), pg_control_system()`
	var server struct {
		Major, PageBytes, Alignment int
		SegmentBytes                uint64
		SystemID                    int64 // SQL has no unsigned type
	}
	if _, err := pgsession.QueryJSON(ctx, conn, query, &server); err != nil {
		return walcheck.WAL{}, err
	}

	if server.PageBytes != walcheck.PageBytes || server.Alignment != walcheck.Alignment {
		return walcheck.WAL{}, fmt.Errorf("unsupported WAL layout: %+v", server)
	}
	return walcheck.WAL{
		Dir: dir, SegmentBytes: server.SegmentBytes, Major: server.Major, SystemID: uint64(server.SystemID),
	}, nil
}
