package scrub

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/failover/postgres/tablefiles"
	"kineshim/failover/postgres/walsearch"
	"kineshim/internal/damage"
)

// refreshAfter is how often the scrub asks for the last checkpoint, between two tables.
const refreshAfter = 5 * time.Second

// reading is a Result without the faults that recent changes explain.
type reading struct {
	tablefiles.Result
	// explained: there were such faults, so it disproves nothing.
	explained bool
}

// checkTable checks the files of a table and its indexes.
func (c *databaseCheck) checkTable(ctx context.Context, t table) {
	got, err := c.readTwice(ctx, t)
	if got.LostCommit != 0 && !c.commitLogDamaged() {
		c.expectStatus(ctx, got.LostCommit, hasCommit)
	}
	if err == nil && len(got.Faults) == 0 {
		err = c.pass(t, got)
	}
	if err != nil {
		c.note(c.db.part(t[0].Title, t[0].File, ""), err)
		return
	}
	for _, f := range got.Faults {
		c.noteFault(t.relation(f.File).Title, f)
	}
}

func (t table) relation(file string) relation {
	return t[slices.IndexFunc(t, func(rel relation) bool { return rel.File == file })]
}

func (c *databaseCheck) noteFault(title string, f tablefiles.Fault) {
	c.note(c.db.part(title, f.File, f.Encode()), damage.Finding{Scope: c.db.scope(), What: f.Error()})
}

// pass withdraws the findings that a reading without faults disproves.
func (c *databaseCheck) pass(t table, got reading) error {
	if c.db.own() {
		c.clean[t[0].OID] = got.Result
	}
	got.Skipped = got.Skipped || t[0].OID == 0
	for _, rel := range t {
		for _, known := range c.knownIn(rel.File) {
			evidence, ok := tablefiles.ParseEvidence(known.Evidence)
			if !ok || got.explained {
				continue
			}
			gone, err := c.files.Disproves(got.Result, rel.File, evidence)
			if err != nil {
				return err
			}
			if gone {
				c.note(known, nil)
			}
		}
	}
	return nil
}

// readTwice returns faults only if a second reading, after another checkpoint, has some too.
func (c *databaseCheck) readTwice(ctx context.Context, t table) (got reading, err error) {
	_ = damage.Confirm(ctx, c.db.scope(), func() error { // got and err have the result
		if len(got.Faults) > 0 {
			_ = c.checkpoint(ctx) // the damage may make it fail, and the previous one is still valid
		}
		got, err = c.read(ctx, t)
		if errors.Is(err, walsearch.ErrGone) {
			got, err = c.read(ctx, t)
		}
		if err != nil || len(got.Faults) == 0 {
			return nil
		}
		return damage.ErrMismatch
	})
	return got, cmp.Or(ctx.Err(), err)
}

func (c *databaseCheck) read(ctx context.Context, t table) (reading, error) {
	if time.Since(c.server.readAt) > refreshAfter {
		if err := c.refresh(ctx); err != nil {
			return reading{}, err
		}
	}
	var indexes []tablefiles.Relation
	for _, i := range t[1:] {
		indexes = append(indexes, i.Relation)
	}
	// In our own databases, the digests show whether such a row matters.
	c.files.AbortHints = !c.db.own()
	result, err := c.files.Check(t[0].Relation, indexes, c.db.own())
	if err != nil || len(result.Faults) == 0 {
		return reading{Result: result}, err
	}
	got := reading{Result: result}
	got.Faults, err = c.unexplained(ctx, t, result.Faults)
	got.explained = len(got.Faults) < len(result.Faults)
	return got, err
}
