package postgres

import (
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"syscall"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
)

// Tail is the WAL that a standby has beyond the point at which the peer's history left its own.
type Tail struct {
	Timeline  uint32
	Fork, End record.LSN
}

// FindTail asks the peer, which must be a primary, where its history left this standby's. The tail
// is empty if the standby has nothing beyond that point. It ends with the timeline that the peer
// left: any later one that this node began never served.
func (s *Server) FindTail(ctx context.Context) (Tail, error) {
	t, err := s.findTail(ctx)
	if err != nil {
		return Tail{}, fmt.Errorf("find diverged WAL: %w", err)
	}
	return t, nil
}

func (s *Server) findTail(ctx context.Context) (Tail, error) {
	stream, err := s.peerStream(ctx)
	if err != nil {
		return Tail{}, err
	}
	defer CloseSession(stream)
	peer, err := askPeer(ctx, stream)
	if err != nil {
		return Tail{}, err
	}
	o, err := s.Observe(ctx)
	if err != nil || o.Timeline == peer.timeline { // all its WAL came from the peer
		return Tail{}, err
	}
	own, err := s.ownHistory(o.Timeline)
	if err != nil {
		return Tail{}, err
	}
	end, err := s.replayEnd(ctx)
	if err != nil {
		return Tail{}, err
	}
	fork := parting(own, peer)
	for _, t := range own {
		if t.end >= fork {
			return Tail{t.timeline, fork, max(fork, min(t.end, end))}, nil
		}
	}
	return Tail{}, nil
}

// TailCommits are the transactions that committed in a Tail.
type TailCommits struct {
	// XIDs are their IDs, which PostgreSQL shows as xmin of the rows that they wrote.
	XIDs []uint32
	// Applications: some of them may have changed an application's database.
	Applications bool
}

// ReadTailCommits finds the commits in a tail with pg_waldump.
func (s *Server) ReadTailCommits(ctx context.Context, t Tail) (TailCommits, error) {
	if t.End == t.Fork {
		return TailCommits{}, nil
	}
	var databases struct {
		Own    string
		Others bool
	}
	const query = `SELECT json_build_object('own', (SELECT oid::text FROM pg_database WHERE datname = '` + Database + `'),
		'others', EXISTS (SELECT FROM pg_database
			WHERE NOT datistemplate AND datname NOT IN ('postgres', '` + Database + `')))`
	err := s.withLocal(ctx, func(conn *pgconn.PgConn) error {
		_, err := queryJSON(ctx, conn, query, &databases)
		return err
	})
	if err != nil {
		return TailCommits{}, fmt.Errorf("list databases: %w", err)
	}
	scan := commitScan{database: databases.Own, inDatabase: map[string]bool{}}
	cmd := s.command(syscall.SIGKILL, "pg_waldump", "--path", s.walDir(), "--timeline", fmt.Sprint(t.Timeline),
		"--start", t.Fork.String(), "--end", t.End.String())
	cmd.Stdout = &lines{onLine: scan.read}
	if err := s.tool(ctx, cmd, nil); err != nil {
		return TailCommits{}, err
	}
	return TailCommits{scan.xids, scan.elsewhere && databases.Others}, nil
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
