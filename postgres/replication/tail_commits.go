package replication

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgexec"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/timelines"
)

// FindTail asks the peer, which must be a primary, where its history diverges from this standby's.
// The tail is empty if the standby has nothing beyond that point. It ends with the timeline that
// the peer left, because any later one that this node began never served, unless the search says
// otherwise.
func (s *Standby) FindTail(ctx context.Context, search postgres.TailSearch) (postgres.Tail, error) {
	t, err := s.findTail(ctx, search)
	if err != nil {
		return postgres.Tail{}, fmt.Errorf("find diverged WAL: %w", err)
	}
	return t, nil
}

func (s *Standby) findTail(ctx context.Context, search postgres.TailSearch) (postgres.Tail, error) {
	stream, err := s.dialer.PeerStream(ctx)
	if err != nil {
		return postgres.Tail{}, err
	}
	defer pgsession.CloseSession(stream)
	peer, err := timelines.QueryPeer(ctx, stream)
	if err != nil {
		return postgres.Tail{}, err
	}
	o, err := s.monitor.Observe(ctx)
	if err != nil {
		return postgres.Tail{}, err
	}
	own, err := s.history.History(o.Timeline)
	allCameFromPeer := timelines.SameHistory(own, peer) && !search.OwnTimelines
	if err != nil || allCameFromPeer {
		return postgres.Tail{}, err
	}
	end, err := s.replayEnd(ctx)
	if err != nil {
		return postgres.Tail{}, err
	}

	fork := search.Fork(timelines.ForkPoint(own, peer))
	// There is one, because the last timeline has no end.
	first := own[slices.IndexFunc(own, func(t timelines.Span) bool { return t.End >= fork })]
	last := first
	if search.OwnTimelines || o.Timeline == peer.Timeline { // the histories differ, so only a split explains that
		last = own[len(own)-1]
	}
	return postgres.Tail{
		Timeline: first.Timeline, LastTimeline: last.Timeline, Fork: fork, End: max(fork, min(last.End, end)),
	}, nil
}

// ReadTailCommits finds the commits in a tail with pg_waldump.
func (s *Standby) ReadTailCommits(ctx context.Context, t postgres.Tail) (postgres.TailCommits, error) {
	if t.End == t.Fork {
		return postgres.TailCommits{}, nil
	}
	var server struct {
		OwnDatabase    string
		OtherDatabases bool
		SegmentBytes   uint64
	}
	const query = `SELECT json_build_object(
		'segmentBytes', pg_size_bytes(current_setting('wal_segment_size')),
		'ownDatabase', (SELECT oid::text FROM pg_database WHERE datname = '` + postgres.Database + `'),
		'otherDatabases', EXISTS (SELECT FROM pg_database
			WHERE NOT datistemplate AND datname NOT IN ('postgres', '` + postgres.Database + `')))`
	err := s.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		_, err := pgsession.QueryJSON(ctx, conn, query, &server)
		return err
	})
	if err != nil {
		return postgres.TailCommits{}, fmt.Errorf("query the databases and the WAL segment size: %w", err)
	}
	history, err := s.history.History(t.LastTimeline)
	if err != nil {
		return postgres.TailCommits{}, err
	}

	scan := commitScan{database: server.OwnDatabase, inDatabase: map[string]bool{}}
	from := t.Fork
	for _, span := range history {
		to := min(span.End, t.End)
		if to <= from {
			continue
		}

		// Without file names, pg_waldump takes the segment size from an arbitrary file, and fails if that
		// is a preallocated one, which has no header.
		first := timelines.WALName(span.Timeline, from, server.SegmentBytes)
		last := timelines.WALName(span.Timeline, to-1, server.SegmentBytes)
		cmd := s.runner.Command(syscall.SIGKILL, "pg_waldump", "--path", s.dir.WALDir(),
			"--start", from.String(), "--end", to.String(), first, last)
		cmd.Stdout = &pgexec.Lines{OnLine: scan.read}
		if err := s.runner.RunCommand(ctx, cmd, nil); err != nil {
			return postgres.TailCommits{}, err
		}
		from = to
	}
	return postgres.TailCommits{XIDs: scan.xids, Applications: scan.elsewhere && server.OtherDatabases}, nil
}

// commitScan collects the commits from pg_waldump's output.
type commitScan struct {
	// database is the OID of kineshim's database. inDatabase has the open transactions that have
	// changed it.
	database   string
	inDatabase map[string]bool
	xids       []uint32
	// elsewhere: a transaction has committed that changed nothing in that database within the tail.
	elsewhere bool
}

var (
	walRecord   = regexp.MustCompile(`^rmgr: (\w+) .*? tx: +(\d+), .*? desc: (\w+)`)
	walDatabase = regexp.MustCompile(`blkref #\d+: rel \d+/(\d+)/`)
)

func (c *commitScan) read(line string) {
	m := walRecord.FindStringSubmatch(line)
	if m == nil {
		return
	}
	manager, xid, operation := m[1], m[2], m[3]
	if manager == "Transaction" && slices.Contains([]string{"COMMIT", "COMMIT_PREPARED"}, operation) {
		n, _ := strconv.ParseUint(xid, 10, 32) // the pattern allows only digits, and an XID has 32 bits
		c.xids = append(c.xids, uint32(n))
		c.elsewhere = c.elsewhere || !c.inDatabase[xid]
		delete(c.inDatabase, xid)
	} else if db := walDatabase.FindStringSubmatch(line); db != nil && db[1] == c.database {
		c.inDatabase[xid] = true
	}
}
