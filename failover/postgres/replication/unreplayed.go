package replication

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"regexp"
	"syscall"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/failover/postgres/pgexec"
	"kineshim/failover/postgres/pgsession"
	"kineshim/failover/postgres/timelines"
	"kineshim/failover/postgres/walcheck"
	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// checkTimeout limits the check of the unreplayed WAL. A standby that is in sync can replay all of
// it within 30 s, and reading is many times faster. pg_waldump waits 5 s for a missing file.
const checkTimeout = 20 * time.Second

// checkUnreplayed returns a damage.Finding if the replay can't reach the end of the flushed WAL.
//
// PostgreSQL takes an invalid record for the end of the WAL. Without this check: the standby
// acknowledges a commit, its disk changes one byte before the replay, the primary fails, and the
// promotion succeeds without that commit.
//
// A check that fails without a verdict is only logged, or it would prevent every takeover.
func (s *Standby) checkUnreplayed(ctx context.Context, conn *pgconn.PgConn, replayed, end record.LSN) error {
	if replayed >= end {
		return nil
	}
	limited, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()

	broken, err := s.findBreak(limited, conn, replayed, end)
	sessionWasLost := conn.IsClosed() && limited.Err() == nil
	switch {
	case broken != nil:
		return damage.CorruptWAL(broken.At, end, broken.File+": "+broken.Why)
	case err == nil, ctx.Err() != nil, sessionWasLost:
		return err
	}

	s.log.Warn("can't check the unreplayed WAL; continuing without that check", "from", replayed, "to", end, "error", err)
	return nil
}

// findBreak returns an invalid record that pg_waldump confirms and the replay hasn't passed, or nil.
func (s *Standby) findBreak(ctx context.Context, conn *pgconn.PgConn, from, end record.LSN) (*walcheck.Break, error) {
	wal, err := s.describeWAL(ctx, conn)
	if err != nil {
		return nil, err
	}

	for {
		broken, err := wal.Scan(ctx, from, end)
		if broken == nil {
			return nil, err
		}
		unconfirmed := s.confirmBreak(ctx, broken, end, wal.SegmentBytes)

		// The replay continues meanwhile, and a restartpoint recycles the files that it has passed.
		var replayed record.LSN
		if _, err := pgsession.QueryJSON(ctx, conn, `SELECT to_json(pg_last_wal_replay_lsn())`, &replayed); err != nil {
			return nil, err
		}
		if unconfirmed == nil && replayed <= broken.At {
			return broken, nil
		}
		if replayed == from {
			return nil, fmt.Errorf("%s after %s, but that is unconfirmed: %w", broken.Why, broken.At, unconfirmed)
		}
		from = replayed
	}
}

func (s *Standby) describeWAL(ctx context.Context, conn *pgconn.PgConn) (walcheck.WAL, error) {
	const query = `SELECT json_build_object('major', current_setting('server_version_num')::int / 10000,
		'segmentBytes', bytes_per_wal_segment, 'pageBytes', wal_block_size, 'alignment', max_data_alignment)
		FROM pg_control_init()`
	var server struct {
		Major, PageBytes, Alignment int
		SegmentBytes                uint64
	}
	if _, err := pgsession.QueryJSON(ctx, conn, query, &server); err != nil {
		return walcheck.WAL{}, err
	}

	if server.PageBytes != walcheck.PageBytes || server.Alignment != walcheck.Alignment {
		return walcheck.WAL{}, fmt.Errorf("unsupported WAL layout: %+v", server)
	}
	return walcheck.WAL{Dir: os.DirFS(s.dir.WALDir()), SegmentBytes: server.SegmentBytes, Major: server.Major}, nil
}

// These match pg_waldump's output. Its other failures, such as a permission error, confirm nothing.
var (
	dumpedRecord  = regexp.MustCompile(`^rmgr: .*? lsn: ([0-9A-F]+/[0-9A-F]+),`)
	invalidRecord = regexp.MustCompile(`error in WAL record at |could not find a valid record after `)
	invalidFile   = regexp.MustCompile(`could not (open|locate WAL) file "\w+"$|No such file|Input/output error|` +
		`read \d+ of \d+|WAL segment size`)
	walFileName = regexp.MustCompile(`\b[0-9A-F]{24}\b`)
)

// confirmBreak returns nil if pg_waldump reads the record before the break, and can't read the next.
func (s *Standby) confirmBreak(ctx context.Context, broken *walcheck.Break, end record.LSN, segmentBytes uint64) error {
	start := cmp.Or(broken.Previous, broken.At)
	cmd := s.runner.Command(syscall.SIGKILL, "pg_waldump", "--path", s.dir.WALDir(), "--limit", "2",
		"--start", start.String(), "--end", end.String(),
		timelines.WALName(broken.Timeline, start, segmentBytes), timelines.WALName(broken.Timeline, end-1, segmentBytes))

	var last record.LSN
	cmd.Stdout = &pgexec.Lines{OnLine: func(line string) {
		if m := dumpedRecord.FindStringSubmatch(line); m != nil {
			last, _ = record.ParseLSN(m[1]) // the pattern allows only an LSN
		}
	}}
	var rejectsRecord, rejectsFile bool
	err := s.runner.RunCommand(ctx, cmd, func(line string) {
		rejectsRecord = rejectsRecord || invalidRecord.MatchString(line)
		rejectsFile = rejectsFile || (invalidFile.MatchString(line) && walFileName.FindString(line) == broken.File)
	})

	switch {
	case rejectsFile: // it opens the first and the last file before it reads any record
		return nil
	case err != nil && !rejectsRecord: // it succeeds if a record only extends beyond the end
		return err
	case last != broken.Previous:
		return fmt.Errorf("pg_waldump stops after the record at %s, not %s", last, broken.Previous)
	}
	return nil
}
