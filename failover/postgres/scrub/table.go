package scrub

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"kineshim/internal/damage"
)

// What one statement reads. Each takes a few milliseconds, which is how long it can delay replay or
// DDL.
const (
	pagesPerQuery   = 128
	entriesPerQuery = 2000
)

// table reads a heap and its indexes, and compares them. Each comparison is between two ways to
// answer one question in one snapshot, so concurrent changes can't make them differ.
//
// A query that selects only an index's columns skips the heap pages that are marked all-visible, so
// it still finds the rows that those have lost. One that selects ctid reads the heap.
type table struct {
	relation
	session           *session
	pages, toastPages int64
	// probe: if the table is large, each row is also looked up in the unique indexes.
	probe bool
}

func (t table) check(ctx context.Context) error {
	if t.OneRow {
		if err := t.session.expect(ctx, "(SELECT count(*) = 1 FROM ONLY "+t.Name+")", "its row is missing"); err != nil {
			return err
		}
	}
	switch {
	case !t.Heap:
		return nil
	case t.pages <= pagesPerQuery:
		return t.compareCounts(ctx)
	}
	for from := int64(0); from < t.pages; from += pagesPerQuery {
		if err := t.readRows(ctx, blocks(from, from+pagesPerQuery)); err != nil {
			return err
		}
	}
	for _, i := range t.Indexes {
		if err := t.walk(ctx, i); err != nil {
			return err
		}
	}
	return nil
}

// blocks returns the condition for the rows on a range of pages.
func blocks(from, to int64) string {
	return fmt.Sprintf("ctid >= '(%d,0)' AND ctid < '(%d,0)'", from, to)
}

// allBlocks makes a query read the heap, including the pages that were added in the meantime.
const allBlocks = "ctid >= '(0,0)'"

// readable returns a condition that is true, or fails, after reading some rows. It includes their
// TOAST values, unless those may be too much for one statement.
func (t table) readable(where string) string {
	what := "*"
	if t.toastPages > 0 && t.toastPages <= pagesPerQuery {
		what = "pg_column_size(r.*)"
	}
	return fmt.Sprintf("(SELECT count(%s) >= 0 FROM ONLY %s r WHERE %s)", what, t.Name, where)
}

// compareCounts checks a small table in one statement.
func (t table) compareCounts(ctx context.Context) error {
	checks := []string{t.readable(allBlocks)}
	for _, i := range t.Indexes {
		checks = append(checks, fmt.Sprintf(`(SELECT count(*) FROM (%s) s) =
			(SELECT count(*) FROM (SELECT %s AS indexed FROM ONLY %s WHERE %s OFFSET 0) s WHERE indexed)`,
			t.entries(i, "", "true")+" OFFSET 0", i.condition(), t.Name, allBlocks))
	}
	return t.session.expect(ctx, strings.Join(checks, " AND "), "the table and an index differ in their number of rows")
}

// readRows reads a part of a large table, and finds rows that an index has lost.
func (t table) readRows(ctx context.Context, where string) error {
	checks := []string{t.readable(where)}
	for _, i := range t.Indexes {
		// Each lookup in another index could read many duplicates. Our partial index has few rows.
		if t.probe && (i.Unique || i.Predicate != "") {
			checks = append(checks, fmt.Sprintf(`NOT EXISTS (
				SELECT FROM (SELECT %[2]s, %[4]s AS indexed FROM ONLY %[1]s WHERE %[5]s OFFSET 0) r
				WHERE indexed AND (%[2]s) IS NOT NULL
					AND NOT EXISTS (SELECT FROM ONLY %[1]s WHERE (%[2]s) = (r.%[3]s) AND %[4]s OFFSET 0))`,
				t.Name, i.key(), strings.Join(i.Columns, ", r."), i.condition(), where))
		}
	}
	return t.session.expect(ctx, strings.Join(checks, " AND "), "a row is missing from an index")
}

// walk reads a large table's index in key order, and finds rows that the heap has lost. It skips the
// rest of a run of duplicates at the end of each step.
func (t table) walk(ctx context.Context, i index) error {
	lost := "index " + i.Name + " has rows that the table lacks"
	literals := "concat_ws(', ', quote_nullable(" + strings.Join(i.Columns, "), quote_nullable(") + "))"
	for after := "true"; ; {
		indexOnly, withHeap := t.entries(i, "", after), t.entries(i, ", ctid", after)
		sql := fmt.Sprintf(`SELECT json_build_array(
			(SELECT %[1]s FROM (%[2]s OFFSET %[4]d LIMIT 1) s),
			(SELECT %[1]s FROM (%[3]s OFFSET %[4]d LIMIT 1) s WHERE ctid IS NOT NULL))`,
			literals, indexOnly, withHeap, entriesPerQuery-1)
		var last [2]string
		err := damage.Confirm(ctx, damage.Files, func() error {
			last = [2]string{}
			if err := t.session.query(ctx, sql, &last); err != nil || last[0] == last[1] {
				return err
			}
			return damage.Mismatch("%s", lost)
		})
		next := fmt.Sprintf("(%s) > (%s)", i.key(), last[0])
		switch {
		case err != nil || next == after:
			return err
		case last[0] == "":
			return t.session.expect(ctx, fmt.Sprintf(
				"(SELECT count(*) FROM (%[1]s LIMIT %[3]d) s) = (SELECT count(ctid) FROM (%[2]s LIMIT %[3]d) s)",
				indexOnly, withHeap, entriesPerQuery), lost)
		}
		after = next
	}
}

// entries returns a query for an index's keys, and more columns, in the index's order.
func (t table) entries(i index, more, where string) string {
	return fmt.Sprintf("SELECT %[2]s%[3]s FROM ONLY %[1]s WHERE %[4]s AND %[5]s ORDER BY %[2]s",
		t.Name, i.key(), more, i.condition(), where)
}

func (i index) key() string { return strings.Join(i.Columns, ", ") }

func (i index) condition() string { return "(" + cmp.Or(i.Predicate, "true") + ")" }
