package kinetable

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/rowname"
	"kineshim/kineshim/kinetable/schema"
)

// contents summarizes the table's rows.
type contents struct {
	Last    int64 // the greatest ID; 0 if the table is empty
	Compact []foundCompact
	States  int // rows of the state table
}

// foundCompact is a row named compact_rev_key: its ID and the revision that kine sees as compacted.
type foundCompact struct{ ID, Revision int64 }

const contentsSQL = `SELECT json_build_object(
	'last', (SELECT coalesce(max(id), 0) FROM %[1]s),
	'compact', (SELECT json_agg(json_build_object('id', id, 'revision', coalesce(prev_revision, 0)) ORDER BY id)
		FROM %[1]s WHERE name = 'compact_rev_key'),
	'states', (SELECT count(*) FROM %[2]s))`

func (s *Session) contents(ctx context.Context, of *schema.Catalog) (contents, error) {
	var c contents
	if err := s.ask(ctx, fmt.Sprintf(contentsSQL, of.Qualified("kine"), of.Qualified(schema.StateTable)), &c); err != nil {
		return c, fmt.Errorf("read the table: %w", err)
	}
	return c, nil
}

// fill corrects the table's content: which revisions are valid, exactly one compact_rev_key row,
// and the sequence.
func (t *takeover) fill(ctx context.Context, tx pgx.Tx, before *inspection) error {
	now, err := t.inspect(ctx, "") // in the transaction, so it sees its changes
	if err != nil {
		return err
	}
	table, state := now.Qualified("kine"), now.Qualified(schema.StateTable)
	if before.Digest && (before.Table == nil || len(before.Table.Kine) == 0) {
		if err := t.refuseLosses(ctx, &now.Catalog); err != nil {
			return err
		}
	}
	if _, err := tx.Exec(ctx, "INSERT INTO "+state+" DEFAULT VALUES ON CONFLICT DO NOTHING"); err != nil {
		return err
	}
	if before.Table != nil && len(before.Table.Kine) > 0 { // kine has used the table
		// This also voids the digests.
		if _, err := tx.Exec(ctx, "UPDATE "+state+" SET lineage = 0, baseline_bytes = DEFAULT"); err != nil {
			return err
		}
	}
	if before.Table != nil && before.Table.Has("ks_revision") { // otherwise there is no need to look at all rows
		if err := t.adoptKineRevisions(ctx, tx, table, state, len(before.Table.Kine) > 0); err != nil {
			return err
		}
	}
	c, err := t.contents(ctx, &now.Catalog)
	if err != nil {
		return err
	}
	switch len(c.Compact) {
	case 0:
		if c.Last == 0 && now.Table.Sequence.Last != nil {
			c.Last = *now.Table.Sequence.Last // the table was emptied, but revisions never go back
		}
		c.Last++
		err = t.insertCompact(ctx, tx, table, state, c.Last)
	case 1:
	default:
		err = t.merge(ctx, tx, table, c.Compact)
	}
	if err != nil {
		return err
	}
	if last := now.Table.Sequence.Last; last == nil || *last < c.Last {
		_, err = tx.Exec(ctx, setSequence(now, c.Last))
	}
	return err
}

// refuseLosses returns an error if a table with digests lacks a row that fill would create. That would
// hide the damage, and a new state has no users.
func (t *takeover) refuseLosses(ctx context.Context, of *schema.Catalog) error {
	s, err := readState(ctx, t.conn)
	if err != nil || !s.meta.Digest.Known {
		return err
	}
	c, err := t.contents(ctx, of)
	if err == nil && len(c.Compact) != 1 {
		err = damage.Mismatch("there are %d rows named %s", len(c.Compact), rowname.Compact)
	}
	return err
}

// adoptKineRevisions detects that kine has used the table since the last engine of ours. kine shows
// row IDs as revisions, so from then on the ID of every row is its revision. Rows that kine has
// written have no ks_revision. (In compact_rev_key, that has another meaning.) If kine has only
// read the table, its indexes are there: our engines drop them, and kine creates them when it
// starts.
func (t *takeover) adoptKineRevisions(ctx context.Context, tx pgx.Tx, table, state string, indexed bool) error {
	if indexed {
		return t.useIDsAsRevisions(ctx, tx, table, state, "true")
	}
	return t.useIDsAsRevisions(ctx, tx, table, state, `(SELECT ks_revision IS NULL FROM `+table+`
		WHERE name <> 'compact_rev_key' ORDER BY id DESC LIMIT 1)`)
}

// useIDsAsRevisions makes every row's ID its revision, if the condition holds and that hasn't been
// done yet.
func (t *takeover) useIDsAsRevisions(ctx context.Context, tx pgx.Tx, table, state, condition string) error {
	var upto int64
	err := tx.QueryRow(ctx, fmt.Sprintf(`UPDATE %[2]s SET identity_upto = (SELECT max(id) FROM %[1]s) WHERE %[3]s
		AND EXISTS (SELECT FROM %[1]s WHERE ks_revision IS NOT NULL AND id > identity_upto AND name <> 'compact_rev_key')
		RETURNING identity_upto`, table, state, condition)).Scan(&upto)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil
	}
	if err == nil {
		t.log.Info("plain kine has used the table since kineshim did; existing revisions are now row IDs", "upto", upto)
	}
	return err
}

// insertCompact writes the row that kine's compactStart writes. As in kine, the row uses up a
// revision, which is its ID.
func (t *takeover) insertCompact(ctx context.Context, tx pgx.Tx, table, state string, id int64) error {
	_, err := tx.Exec(ctx,
		"INSERT INTO "+table+` (id, name, created, deleted, create_revision, prev_revision, lease, value,
		old_value) VALUES ($1, 'compact_rev_key', 1, 0, 0, 0, 0, '', NULL)`, id)
	if err != nil {
		return err
	}
	return t.useIDsAsRevisions(ctx, tx, table, state, "true")
}

// merge keeps one compact_rev_key row, with the greatest compacted revision, like kine's
// compactStart. It keeps the newest row, because kine shows the greatest ID as the current
// revision. Our columns are copied from the row with that compacted revision.
func (t *takeover) merge(ctx context.Context, tx pgx.Tx, table string, rows []foundCompact) error {
	keep, greatest := rows[len(rows)-1], rows[len(rows)-1]
	for _, row := range rows {
		if row.Revision > greatest.Revision {
			greatest = row
		}
	}
	if _, err := tx.Exec(ctx, fmt.Sprintf(`UPDATE %[1]s k SET prev_revision = g.prev_revision, ks_revision = g.ks_revision,
		ks_create = g.ks_create, ks_key = g.ks_key FROM %[1]s g WHERE k.id = $1
			AND g.id = $2`, table), keep.ID, greatest.ID); err != nil {
		return err
	}
	if _, err := tx.Exec(ctx, "DELETE FROM "+table+" WHERE name = 'compact_rev_key' AND id <> $1", keep.ID); err != nil {
		return err
	}
	t.log.Warn("merged several compact_rev_key rows in kine's table", "rows", len(rows),
		"kept", keep.ID, "compacted", greatest.Revision)
	return nil
}
