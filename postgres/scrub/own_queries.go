package scrub

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"
)

// tableQuery reads a table's rows, and looks them up in its indexes. Each statement does both in one
// snapshot, so concurrent changes can't cause a difference.
type tableQuery struct {
	ownTable
	session *session
	pages   uint32
	// values is true if the TOAST table is small enough to be read along with the rows.
	values bool
}

func (t tableQuery) check(ctx context.Context) error {
	if t.OneRow {
		if err := t.session.expect(ctx, "(SELECT count(*) = 1 FROM ONLY "+t.Name+")", "its row is missing"); err != nil {
			return err
		}
	}
	if !t.Heap {
		return nil
	}

	run := t.session.run
	for from := uint32(0); from < t.pages; from += pagesPerQuery {
		if from > 0 && !run.server.Standby {
			run.primary.PaceWAL(ctx)
			run.rested = time.Now() // the wait must not lengthen the next pause
		}

		if err := t.readRows(ctx, blocks(from, from+pagesPerQuery)); err != nil {
			return err
		}
	}
	return nil
}

// blocks returns the condition for the rows on a range of pages.
func blocks(from, to uint32) string {
	return fmt.Sprintf("ctid >= '(%d,0)' AND ctid < '(%d,0)'", from, to)
}

// readRows reads the rows that match a condition, and looks them up in the indexes.
func (t tableQuery) readRows(ctx context.Context, where string) error {
	what := "*"
	if t.values {
		what = "pg_column_size(r.*)"
	}
	checks := []string{fmt.Sprintf("(SELECT count(%s) >= 0 FROM ONLY %s r WHERE %s)", what, t.Name, where)}

	for _, i := range t.Indexes {
		// If a table takes several statements, each could read the same duplicate keys again.
		oneStatement := t.pages <= pagesPerQuery
		fewDuplicates := i.Unique || i.Predicate != "" // our partial index has few rows
		if oneStatement || fewDuplicates {
			checks = append(checks, t.indexed(i, where))
		}
	}
	return t.session.expect(ctx, strings.Join(checks, " AND "), "a row is missing from an index")
}

// indexed returns the condition that an index finds some rows. It compares keys only for equality: to
// estimate a range, the planner would scan the index.
func (t tableQuery) indexed(i index, where string) string {
	return fmt.Sprintf(`NOT EXISTS (SELECT FROM (
			SELECT %[2]s, count(*) AS copies FROM (SELECT %[2]s, (%[4]s) AS indexed FROM ONLY %[1]s WHERE %[5]s OFFSET 0) r
			WHERE indexed AND (%[2]s) IS NOT NULL GROUP BY %[2]s OFFSET 0) r
		WHERE copies > (SELECT count(ctid) FROM ONLY %[1]s WHERE (%[2]s) = (r.%[3]s) AND (%[4]s)))`,
		t.Name, strings.Join(i.Columns, ", "), strings.Join(i.Columns, ", r."), cmp.Or(i.Predicate, "true"), where)
}
