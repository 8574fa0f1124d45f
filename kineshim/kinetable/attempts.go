package kinetable

import (
	"context"
	"fmt"
	"math"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"kineshim/kineshim/kinetable/rowname"
)

const (
	selectAttempts = "ks_attempts"
	selectAttempt  = "ks_find_attempt"

	attemptsSQL = `SELECT id::bigint, ks_attempt FROM kine WHERE id > $1::bigint AND id <= $2::bigint`
	attemptSQL  = `SELECT ` + rowColumns + `, CASE WHEN name = '` + rowname.CompactAPI + `' THEN value END FROM kine
		WHERE id >= $1::bigint AND id <= $2::bigint AND ks_attempt = $3::bigint ORDER BY id`

	// attemptsLifetime is how long the index is kept. Retries come in a burst after a failover.
	attemptsLifetime = 30 * time.Second
)

// attemptIndex locates the rows of attempts. The table has no index on them, which would slow down
// every write. Instead, the first lookup scans the newest rows, and later ones scan only rows that
// haven't been scanned yet. That is sound because rows are committed in ID order and their attempt
// never changes.
type attemptIndex struct {
	// mu is held during a scan, so that concurrent lookups share it. A scan stops when its context is
	// canceled or the Store is closed.
	mu sync.Mutex
	// spans covers the rows with after < ID <= upto; nil: none.
	spans       map[int64]idSpan
	after, upto int64
}

// idSpan is the first and the last row of an attempt.
type idSpan struct{ first, last int64 }

// FindAttempt returns the rows after afterID that belong to the attempt, ascending. A burst of
// lookups reads each row after the lowest afterID once.
func (s *Store) FindAttempt(ctx context.Context, afterID, attempt int64) ([]LoadedRow, error) {
	rows, err := s.findAttempt(ctx, afterID, attempt)
	if err != nil {
		return nil, fmt.Errorf("find an attempt: %w", err)
	}
	return rows, nil
}

func (s *Store) findAttempt(ctx context.Context, afterID, attempt int64) ([]LoadedRow, error) {
	span, found, err := s.attempts.locate(ctx, s, afterID, attempt)
	if err != nil || !found {
		return nil, err
	}
	var rows []LoadedRow
	identityUpto := s.identityUpto.Load()
	args := [][]byte{encoded(max(span.first, afterID+1)), encoded(span.last), encoded(attempt)}
	err = s.read(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		rows = nil
		return query(ctx, conn, selectAttempt, args, rowColumnCount+1, func(fields [][]byte) error {
			r, err := scanVersioned(fields, identityUpto)
			rows = append(rows, r)
			return err
		})
	})
	return rows, err
}

// locate extends the index to all rows after afterID, and looks the attempt up.
func (x *attemptIndex) locate(ctx context.Context, s *Store, afterID, attempt int64) (idSpan, bool, error) {
	x.mu.Lock()
	defer x.mu.Unlock()
	if x.spans == nil {
		x.spans, x.after, x.upto = map[int64]idSpan{}, afterID, afterID
		time.AfterFunc(attemptsLifetime, x.clear)
	}
	err := s.read(ctx, func(ctx context.Context, conn *pgx.Conn) error {
		if afterID < x.after {
			newest, err := x.scan(ctx, conn, afterID, x.after)
			if err != nil {
				return err
			}
			if x.upto == x.after { // the first afterID may have been beyond the table's end
				x.upto = newest
			}
			x.after = afterID
		}
		newest, err := x.scan(ctx, conn, x.upto, math.MaxInt64)
		if err == nil {
			x.upto = newest
		}
		return err
	})
	span, found := x.spans[attempt]
	return span, found, err
}

// scan adds the rows with after < ID <= upto, and returns the highest ID, or after if there is none.
func (x *attemptIndex) scan(ctx context.Context, conn *pgx.Conn, after, upto int64) (newest int64, err error) {
	newest = after
	err = query(ctx, conn, selectAttempts, [][]byte{encoded(after), encoded(upto)}, 2, func(f [][]byte) error {
		id, attempt := bigint(f[0]), bigint(f[1])
		newest = max(newest, id)
		if span, known := x.spans[attempt]; known {
			x.spans[attempt] = idSpan{min(span.first, id), max(span.last, id)}
		} else if attempt != 0 {
			x.spans[attempt] = idSpan{id, id}
		}
		return nil
	})
	return newest, err
}

func (x *attemptIndex) clear() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.spans = nil
}
