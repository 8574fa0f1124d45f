package keyspace

import (
	"context"
	"errors"

	"kineshim/kineshim/kinetable"

	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// HistoryReader reads the table in the order of its rows.
type HistoryReader interface {
	// HistoryPage is as in kinetable.Store, with a compacted revision below which rows may be
	// missing.
	HistoryPage(
		ctx context.Context, afterID, uptoID int64, p kinetable.Page,
	) (found []kinetable.HistoryRow, more bool, compacted int64, err error)
}

// TableReader reads the table for an engine, or for the replica on a standby.
type TableReader interface {
	// Values is as in kinetable.Store.
	Values(ctx context.Context, ids []int64, each func(id int64, value []byte) error) error
	// Rows is as in kinetable.Store. After an error, the rows passed to each may be wrong.
	Rows(ctx context.Context, ids []int64, each func(kinetable.HistoryRow) error) error
	HistoryReader
	// Fail converts an error of the other methods for the caller.
	Fail(ctx context.Context, err error) error
}

var (
	// ErrDropped is returned for a keyspace that was abandoned.
	ErrDropped = errors.New("the replica is being reloaded")
	// ErrStandbyUnreadable wraps the errors of reads from the standby's PostgreSQL.
	ErrStandbyUnreadable = errors.New("the standby's table cannot be read")
)

// ErrCompactedMeanwhile is returned for rows that a compaction may have deleted.
var ErrCompactedMeanwhile = errors.New("rows were compacted while they were being read")

// TableUnreadable reports whether an error only means that this node can't read the table.
func TableUnreadable(err error) bool {
	return errors.Is(err, ErrStandbyUnreadable) || errors.Is(err, kinetable.ErrClosed) ||
		status.Code(err) == codes.Unavailable
}

// Table returns the reader of values and history.
func (k *Keyspace) Table() TableReader { return *k.table.Load() }

// SetTable replaces the reader when the node's role changes.
func (k *Keyspace) SetTable(t TableReader) { k.table.Store(&t) }
