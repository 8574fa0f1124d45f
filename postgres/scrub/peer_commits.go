package scrub

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/commitlog"
	"kineshim/postgres/pgsession"
)

// peerTimeout limits how long an unresponsive peer delays a scrub.
const peerTimeout = 5 * time.Second

// replicatingQuery shows that both nodes have the same history, so an ID names the same transaction.
const replicatingQuery = `SELECT to_json(EXISTS (SELECT FROM pg_stat_wal_receiver WHERE status = 'streaming')
	OR EXISTS (SELECT FROM pg_stat_replication
		WHERE application_name = '` + postgres.StandbyName + `' AND state = 'streaming'))`

// peerCommitsQuery takes a list of transactions, and the file, offset and size of their page. It uses
// pg_xact_status, because a standby's files lag until its next restartpoint. That function needs a
// 64-bit ID, and refuses one that the standby hasn't replayed.
const peerCommitsQuery = `SELECT json_build_object('standby', pg_is_in_recovery(),
	'committed', (SELECT min(id) FROM unnest(string_to_array('%s', ' ')::int8[]) id,
			CAST(pg_snapshot_xmax(pg_current_snapshot())::text AS int8) xmax, int8and(xmax - id, 4294967295) age
		WHERE CASE WHEN age BETWEEN 1 AND least(xmax, 2147483647)
			THEN pg_xact_status((xmax - age)::text::xid8) = 'committed' END),
	'page', encode(pg_read_binary_file('%s', %d, %d, true), 'base64'))`

var errNotReplicating = errors.New("the nodes aren't replicating")

// peerCommits asks the other node about transactions that have no outcome here. This node can't tell by
// itself whether a crash has interrupted them, or its disk has lost their commit.
type peerCommits struct {
	run    *run
	conn   *pgconn.PgConn
	gaveUp bool
}

// firstCommitted returns the first of some transactions that has committed according to the peer.
// They must be in part, a range on one page. It returns 0 if there is none, or if the peer can't be
// asked: a solo primary's scrub must be able to pass, since repairs wait for it.
func (p *peerCommits) firstCommitted(ctx context.Context, part commitlog.Range, xids []uint32) uint32 {
	if len(xids) == 0 || p.gaveUp {
		return 0
	}

	xid, err := p.ask(ctx, part, xids)
	if err != nil {
		p.gaveUp = true
		p.run.cfg.Log.Info("the scrub can't compare the commit log with the other server's", "error", err)
	}
	return xid
}

func (p *peerCommits) ask(ctx context.Context, part commitlog.Range, xids []uint32) (uint32, error) {
	if err := p.connect(ctx); err != nil {
		return 0, err
	}
	ctx, cancel := context.WithTimeout(ctx, peerTimeout)
	defer cancel()

	list := strings.Trim(fmt.Sprint(xids), "[]")
	file, offset := commitlog.Locate(part.First)
	query := fmt.Sprintf(peerCommitsQuery, list, file, offset, commitlog.PageBytes)
	var answer struct {
		Standby   bool
		Committed uint32
		Page      commitlog.Page
	}
	if _, err := pgsession.QueryJSON(ctx, p.conn, query, &answer); err != nil {
		return 0, err
	}

	if answer.Standby == p.run.server.Standby { // a newly promoted peer may have reused the IDs
		return 0, errNotReplicating
	}
	if len(answer.Page.Find(part, commitlog.SubCommitted)) > 0 {
		return 0, fmt.Errorf("its file %s may be damaged", file)
	}
	return answer.Committed, nil
}

func (p *peerCommits) connect(ctx context.Context) (err error) {
	if p.conn != nil {
		return nil
	}

	var replicating bool
	if err := p.run.control.query(ctx, replicatingQuery, &replicating); err != nil {
		return err
	}
	if !replicating {
		return errNotReplicating
	}

	params := pgsession.GuardedSettings(p.run.server.Major, map[string]string{"application_name": applicationName})
	p.conn, err = p.run.dialer.ConnectPeer(ctx, "postgres", params)
	return err
}

func (p *peerCommits) close() {
	if p.conn != nil {
		pgsession.CloseSession(p.conn)
	}
}
