// Package kinetable stores the keys in kine's own PostgreSQL table, so that we can take the table
// over from kine as it is, and kine can take it back. It takes the table over, loads it, and writes
// to it in batches. Each batch is one synchronous commit, on one connection that holds the table's
// lock for its whole lifetime.
//
// The package relies on being the only writer, which the guard in the database ensures. Callers
// must discard any result that they haven't used when Failed is closed: from then on, the table may
// contain changes that were never acknowledged.
//
// A Reader reads the table on a standby, or on a primary beside its engine.
//
// Subpackages have the parts that need no Store: schema and rowname define what is stored, activity
// finds other users of the database, connpool and pgencode talk to PostgreSQL, and maintenance
// vacuums and repairs the table.
package kinetable

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"strconv"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/netio/pgwire"
	"kineshim/internal/netio/rawio"
	"kineshim/kineshim/kinetable/activity"
	"kineshim/kineshim/kinetable/connpool"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

const (
	// closeTimeout is how long Close waits for PostgreSQL.
	closeTimeout = 5 * time.Second
	// readers limits the connections for reads. More wouldn't be faster on the machines that this is
	// meant for.
	readers = 8
	// helpers limits the connections for background work: deletes and the lease clock don't wait for
	// each other, nor for VACUUM and REINDEX.
	helpers = 5
)

// ErrClosed is the failure of a closed Store.
var ErrClosed = connpool.ErrClosed

// ErrInDoubt is part of Why's error if it isn't known whether a batch is committed, or if it is
// committed but may be lost in a failover.
var ErrInDoubt = connpool.ErrInDoubt

// ErrKineRuns is returned for a table that a running kine uses.
var ErrKineRuns = activity.ErrKineRuns

// Config configures a Store or Reader.
type Config struct {
	// DSN connects to PostgreSQL's unix socket.
	DSN string
	// Continues: this process has used the table before, or has followed it on a standby. So no other
	// process has used it since, and the takeover isn't refused, regardless of other connections.
	Continues bool
	// Session is the session to use; nil: Open opens one. It belongs to Open, even if Open fails.
	Session *Session
	// LockTimeout limits how long a Reader's statement waits for a lock; 0: no limit.
	LockTimeout time.Duration
	// Log may be nil.
	Log *slog.Logger
}

// Store is kine's table while it is ours. Write and Done each belong to one goroutine. The other
// methods may be called from any.
type Store struct {
	log      *slog.Logger
	shape    schema.Shape
	naming   rowname.Naming
	pipeline *pipeline
	readers  *connpool.Pool // read-only
	helpers  *connpool.Pool // their commits don't wait for the disk unless they ask for it

	// identityUpto is the ID up to which every row's ID is its revision, whatever ks_revision says,
	// because kine has shown it like that.
	identityUpto atomic.Int64

	attempts *attemptIndex

	lineage      int64
	quota        QuotaState
	closeTimeout time.Duration
	// memoryPatience is the constant, except in tests.
	memoryPatience time.Duration

	failed  chan struct{} // closed by fail
	failing sync.Once
	why     error // written before failed is closed
	closing sync.Once
	closed  error // what Close returned
}

// Open takes the table over and returns when it is ours. ctx applies only to the takeover, not to
// the Store. It fails if another engine doesn't release the table in time, or if a running kine
// uses it (ErrKineRuns).
func Open(ctx context.Context, c Config) (*Store, error) {
	s, err := open(ctx, c)
	if err != nil {
		return nil, fmt.Errorf("open the table: %w", err)
	}
	return s, nil
}

func open(ctx context.Context, c Config) (*Store, error) {
	s := &Store{
		log: c.Log, attempts: new(attemptIndex), failed: make(chan struct{}),
		closeTimeout: closeTimeout, memoryPatience: memoryPatience,
	}
	if s.log == nil {
		s.log = slog.New(slog.DiscardHandler)
	}
	session := c.Session
	if session != nil && session.conn.Ping(ctx) != nil { // PostgreSQL has been restarted
		session.Close()
		session = nil
	}
	var err error
	if session == nil {
		if session, err = connect(ctx, c.DSN); err != nil {
			return nil, err
		}
	}
	if !c.Continues {
		err = activity.RefuseRunningKine(ctx, session.conn)
	}
	if err == nil {
		err = s.begin(ctx, session)
	}
	if err != nil {
		session.Close()
		return nil, err
	}
	s.readers = connpool.New(session.config, readers, s.Why, s.checkWriter, readSettings, readStatements)
	if session.reader != nil {
		s.readers.Give(session.reader)
	}
	s.helpers = connpool.New(session.config, helpers, s.Why, s.checkWriter, map[string]string{
		"synchronous_commit": "off", "max_parallel_maintenance_workers": "0", // leave the other cores to k3s
	}, nil)
	return s, nil
}

// begin takes over the table in the session, which becomes the writing one.
func (s *Store) begin(ctx context.Context, session *Session) error {
	conn := session.conn
	var err error
	if s.shape, err = takeOver(ctx, session, s.log); err != nil {
		return err
	}
	s.naming = rowname.Naming{MaxChars: s.shape.MaxNameBytes, UTF8: s.shape.UTF8}
	var identityUpto int64
	err = conn.QueryRow(ctx, `SELECT identity_upto, lineage, baseline_bytes, uncompacted_minutes, uncompacted_revision
		FROM kineshim_state`).Scan(&identityUpto, &s.lineage, &s.quota.BaselineBytes, &s.quota.UncompactedMinutes,
		&s.quota.CompactedRevision)
	if err != nil {
		return fmt.Errorf("read the state: %w", err)
	}
	s.identityUpto.Store(identityUpto)
	s.pipeline, err = newPipeline(ctx, conn, s.shape.Sequence, s)
	return err
}

// sessionConfig returns the settings that all sessions share. They override those of the role and
// the database.
func sessionConfig(dsn string) (*pgx.ConnConfig, error) {
	config, err := pgx.ParseConfig(dsn)
	if err != nil {
		return nil, errors.New("the connection string cannot be parsed") // the original error could contain the password
	}
	config.DialFunc = rawio.Dialer(config.DialFunc)
	maps.Copy(config.RuntimeParams, pgwire.SessionSettings(map[string]string{
		"jit":             "off",                // compiling would take longer than the statements
		"plan_cache_mode": "force_generic_plan", // so would planning, and an index scan is right for any number of IDs
	}))
	return config, nil
}

// checkWriter returns an error if conn's PostgreSQL isn't the one of the writing connection. After
// a crash of one of its processes, PostgreSQL restarts with rows that a synchronous standby may
// never have seen.
func (s *Store) checkWriter(ctx context.Context, conn *pgx.Conn) error {
	var lives bool
	err := conn.QueryRow(ctx,
		"SELECT EXISTS (SELECT FROM pg_stat_activity WHERE pid = $1 AND extract(epoch FROM backend_start)::text = $2)",
		s.pipeline.pid, s.pipeline.started).Scan(&lives)
	if err == nil && !lives {
		err = errors.New("the writing connection was lost")
	}
	return err
}

// Failed is closed when the writing connection is lost, a batch wasn't committed, the outcome of a
// commit isn't known, or the Store is closed. After that, any read or write that hasn't been
// reported is invalid, and the Store must be replaced.
func (s *Store) Failed() <-chan struct{} { return s.failed }

// Why returns why the Store has failed; nil until Failed is closed.
func (s *Store) Why() error {
	select {
	case <-s.failed:
		return s.why
	default:
		return nil
	}
}

// MaxID returns the greatest row ID that the table can hold, which is less than the int64 maximum
// in old tables. A batch with a greater one makes the Store fail.
func (s *Store) MaxID() int64 { return s.shape.MaxID }

func (s *Store) fail(err error) {
	s.failing.Do(func() {
		s.why = err
		close(s.failed)
	})
}

// Cut closes the writing connection immediately, which unblocks a Write that PostgreSQL isn't
// reading. Any goroutine may call it.
func (s *Store) Cut() {
	s.fail(ErrClosed)
	_ = s.pipeline.conn.Close() // nothing to recover
}

// Close sets the sequence, so that kine could continue, releases the lock and closes the
// connections. It waits for batches in flight, but takes at most about five seconds, whatever
// PostgreSQL does. After Failed it only closes the connections. Write and Done must have returned,
// except for a Done that waits: it gets ErrClosed.
func (s *Store) Close() error {
	s.closing.Do(func() {
		deadline := time.Now().Add(s.closeTimeout)
		var err error
		if s.Why() == nil {
			err = s.pipeline.finish(deadline)
		}
		s.fail(ErrClosed)
		s.pipeline.cut()
		s.readers.Close(deadline)
		s.helpers.Close(deadline)
		if err != nil {
			s.closed = fmt.Errorf("close the table: %w", err)
		}
	})
	return s.closed
}

// decimal formats a number for the chain of batches.
func decimal(buf []byte, n int64) []byte { return strconv.AppendInt(buf, n, 10) }
