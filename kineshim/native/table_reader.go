package native

import (
	"context"

	"kineshim/internal/damage"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
)

// ownTable is the table that an engine writes.
type ownTable struct {
	*kinetable.Store
	suspect func(error) // Config.Suspect
}

// HistoryPage returns no compacted revision: rows that readers hold aren't deleted.
func (t ownTable) HistoryPage(
	ctx context.Context, afterID, uptoID int64, p kinetable.Page,
) ([]kinetable.HistoryRow, bool, int64, error) {
	rows, more, err := t.Store.HistoryPage(ctx, afterID, uptoID, p)
	return rows, more, 0, err
}

// Fail returns the client's error when the table couldn't be read.
func (t ownTable) Fail(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		return ctx.Err()
	}
	if damage.IsSymptom(err) { // the keyspace is still right, and a reload would accept the loss
		t.suspect(err)
	}
	return engine.Unavailable("the database could not be read: " + err.Error())
}
