package replica

import (
	"context"
	"errors"
	"fmt"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/native/keyspace"
)

var errNotStreaming = errors.New("PostgreSQL is not streaming from the primary")

// standbyTable is the table as replayed by the standby's PostgreSQL. It is read only while that
// streams from the primary: before a pg_rewind, its rows may differ from the primary's with the
// same IDs.
type standbyTable struct {
	reader  *kinetable.Reader
	life    func() (uint64, bool) // Config.StandbyLife
	suspect func(error)           // native.Config.Suspect
}

func (t standbyTable) Values(ctx context.Context, ids []int64, each func(id int64, value []byte) error) error {
	type row struct {
		id    int64
		value []byte
	}
	found := make([]row, 0, len(ids))
	err := t.streaming(func() error {
		return t.reader.Values(ctx, ids, func(id int64, value []byte) error {
			found = append(found, row{id, value})
			return nil
		})
	})
	if err != nil {
		return err
	}
	for _, f := range found {
		if err := each(f.id, f.value); err != nil {
			return err
		}
	}
	return nil
}

func (t standbyTable) Rows(ctx context.Context, ids []int64, each func(kinetable.HistoryRow) error) error {
	return t.streaming(func() error { return t.reader.Rows(ctx, ids, each) })
}

func (t standbyTable) HistoryPage(
	ctx context.Context, afterID, uptoID int64, p kinetable.Page,
) (found []kinetable.HistoryRow, more bool, compacted int64, err error) {
	err = t.streaming(func() error {
		found, more, compacted, err = t.reader.HistoryPage(ctx, afterID, uptoID, p)
		return err
	})
	return found, more, compacted, err
}

// streaming fails unless PostgreSQL streams from the primary without interruption from before read
// until after it.
func (t standbyTable) streaming(read func() error) error {
	before, ok := t.life()
	if !ok {
		return errNotStreaming
	}
	if err := read(); err != nil {
		return err
	}
	if now, ok := t.life(); !ok || now != before {
		return errNotStreaming
	}
	return nil
}

func (t standbyTable) Fail(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if damage.IsSymptom(err) && !errors.Is(err, kinetable.ErrMissing) { // usually, a row isn't replayed yet
		t.suspect(err)
	}
	return fmt.Errorf("%w: %w", keyspace.ErrStandbyUnreadable, err)
}
