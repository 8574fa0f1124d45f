package kinetable

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/timers"
	"kineshim/kineshim/kinetable/activity"
	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/schema"
)

// Session is a session in which Open can take the table over. That is much faster after Prepare and
// Rehearse: PostgreSQL has started its processes, and the catalog has been read.
type Session struct {
	config *pgx.ConnConfig // of all sessions of the same engine
	conn   *pgx.Conn
	// activitySQL and catalogSQL are activity.SQL and schema.CatalogSQL, or EXECUTEs after Prepare.
	activitySQL, catalogSQL string
	// rehearsed is the catalog that Rehearse has read; nil if the schema needs changes.
	rehearsed *schema.Catalog
	// reader is the Store's first connection for reads; it may be nil. It was opened after conn, so
	// while conn is open, PostgreSQL hasn't restarted since either was opened.
	reader *pgx.Conn
}

func newSession(conn *pgx.Conn) *Session {
	return &Session{conn: conn, activitySQL: activity.SQL, catalogSQL: schema.CatalogSQL}
}

// promotionPoll is how often a rehearsal checks whether the standby has been promoted.
const promotionPoll = 5 * time.Millisecond

// Prepare opens a session for a takeover. The session can stay idle on a standby indefinitely: it
// holds no lock or snapshot, and survives the promotion.
func Prepare(ctx context.Context, dsn string) (*Session, error) {
	s, err := connect(ctx, dsn)
	if err != nil {
		return nil, err
	}
	s.activitySQL, s.catalogSQL = "EXECUTE kineshim_activity", "EXECUTE kineshim_catalog"
	prepare := fmt.Sprintf("PREPARE kineshim_activity AS %s; PREPARE kineshim_catalog AS %s; ",
		activity.SQL, schema.CatalogSQL)
	if _, err := s.conn.Exec(ctx, prepare+s.catalogSQL); err != nil {
		s.Close()
		return nil, fmt.Errorf("prepare a takeover: %w", err)
	}
	// This fails while the table isn't ours yet. The Store then opens a connection when it is.
	s.reader, _ = connpool.ConnectPrepared(ctx, connpool.Configure(s.config, readSettings),
		connpool.AnyServer, readStatements)
	return s, nil
}

// Alive reports whether the session is still open. It doesn't block.
func (s *Session) Alive() bool { return connpool.Alive(s.conn) }

// Rehearse waits until the promotion has finished, and does as much of the takeover's reading as it
// can. Open must follow within seconds.
func (s *Session) Rehearse(ctx context.Context) error {
	found, err := s.catalogAtPromotion(ctx)
	if err != nil || len(found.Pending()) > 0 {
		return err
	}
	s.rehearsed = found
	// The promotion has emptied the session's caches. These statements fill them again.
	if _, err := s.contents(ctx, found); err != nil {
		return err
	}
	_, err = s.conn.Exec(ctx, s.activitySQL)
	return err
}

// catalogAtPromotion waits until the promotion has finished, and returns the catalog with all WAL
// replayed.
//
// At its end, a promotion discards all cached plans, and planning catalogSQL again takes longer
// than the rest of a takeover. Before that, PostgreSQL has stopped replaying and waits for its
// disk. So the catalog is read then, and again only if more WAL was replayed afterwards.
func (s *Session) catalogAtPromotion(ctx context.Context) (*schema.Catalog, error) {
	var found *schema.Catalog
	var before string
	for {
		var standby bool
		var replayed string // keeps its last value after the promotion
		// In this order: once recovery has ended, the position is final.
		const progress = "SELECT pg_is_in_recovery(), coalesce(pg_last_wal_replay_lsn(), '0/0')::text"
		if err := s.conn.QueryRow(ctx, progress).Scan(&standby, &replayed); err != nil {
			return nil, err
		}
		still := replayed == before
		if !still {
			found, before = nil, replayed
		}
		if found == nil && (still || !standby) {
			found = new(schema.Catalog)
			if err := s.ask(ctx, s.catalogSQL, found); err != nil {
				return nil, err
			}
		}
		if !standby {
			return found, nil
		}
		if !timers.Sleep(ctx, promotionPoll) {
			return nil, ctx.Err()
		}
	}
}

// connect opens a session in which nothing is prepared.
func connect(ctx context.Context, dsn string) (*Session, error) {
	config, err := sessionConfig(dsn)
	if err != nil {
		return nil, err
	}
	schema.OwnSession(config)
	conn, err := pgx.ConnectConfig(ctx, config.Copy())
	if err != nil {
		return nil, err
	}
	s := newSession(conn)
	s.config = config
	return s, nil
}

// Close closes a session that no Store owns.
func (s *Session) Close() {
	ctx, cancel := context.WithTimeout(context.Background(), closeTimeout)
	defer cancel()
	_ = s.conn.Close(ctx) // it is closed in any case
	if s.reader != nil {
		connpool.Abandon(s.reader)
	}
}
