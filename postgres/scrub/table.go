package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/damage"
	"kineshim/internal/timers"
	"kineshim/postgres/tablefiles"
	"kineshim/postgres/walsearch"
)

// refreshAfter is how often the scrub asks for the last checkpoint, between two tables.
const refreshAfter = 5 * time.Second

// errInconclusive leaves a table neither damaged nor verified, so the agent repeats the scrub.
var errInconclusive = errors.New("inconclusive, because only one of two readings found this")

// reading is a Result without the faults that recent changes explain.
type reading struct {
	tablefiles.Result
	// explained is true if a change has explained a fault. Such a reading withdraws no finding.
	explained bool
	// inconclusive has the faults that only one of two readings has shown.
	inconclusive []tablefiles.Fault
}

// checkTable checks the files of a table and its indexes.
func (c *databaseCheck) checkTable(ctx context.Context, t table) {
	got, err := c.readTwice(ctx, t)
	if got.LostCommit != 0 && !c.commitLogDamaged() {
		c.expectStatus(ctx, got.LostCommit, hasCommit)
	}

	clean := len(got.Faults) == 0 && len(got.inconclusive) == 0
	if err == nil && clean {
		err = c.pass(t, got)
	}
	if err != nil {
		c.note(c.db.part(t.main().Title, t.main().File, ""), err)
		return
	}

	for _, f := range got.Faults {
		c.noteFault(t.relation(f.File).Title, f)
	}
	for _, f := range got.inconclusive {
		// The fault isn't wrapped, because it would make the error a symptom.
		c.note(c.db.part(t.relation(f.File).Title, f.File, ""), fmt.Errorf("%w: %s", errInconclusive, f.Error()))
	}
}

func (c *databaseCheck) noteFault(title string, f tablefiles.Fault) {
	c.note(c.db.part(title, f.File, f.Encode()), damage.Finding{Scope: c.db.scope(), What: f.Error()})
}

// pass withdraws the findings that a reading without faults disproves.
func (c *databaseCheck) pass(t table, got reading) error {
	if c.db.own() {
		c.clean[t.main().OID] = got.Result
	}
	if got.explained {
		return nil
	}
	if t.unlisted() { // its indexes are unknown, so they weren't compared
		got.Skipped = true
	}

	for _, rel := range t {
		for _, known := range c.knownIn(rel.File) {
			evidence, ok := tablefiles.ParseEvidence(known.Evidence)
			if !ok {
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

// readTwice reads a table again, after another checkpoint, if it has faults. It returns the last
// reading, with only the confirmed ones in Faults.
func (c *databaseCheck) readTwice(ctx context.Context, t table) (reading, error) {
	first, err := c.readWithRetry(ctx, t)
	if err != nil || len(first.Faults) == 0 {
		return first, err
	}

	if !timers.Sleep(ctx, damage.RereadAfter) {
		return reading{}, ctx.Err()
	}
	_ = c.checkpoint(ctx) // the damage may make it fail, and the previous one is still valid

	second, err := c.readWithRetry(ctx, t)
	if err != nil {
		return second, err
	}
	second.Faults, second.inconclusive = tablefiles.Confirm(first.Result, second.Result)
	return second, nil
}

// readWithRetry starts over once if a checkpoint has recycled the WAL that might explain a fault.
func (c *databaseCheck) readWithRetry(ctx context.Context, t table) (reading, error) {
	got, err := c.read(ctx, t)
	if errors.Is(err, walsearch.ErrGone) {
		got, err = c.read(ctx, t)
	}
	return got, cmp.Or(ctx.Err(), err)
}

// read checks a table's files once, and drops the faults that recent changes explain.
func (c *databaseCheck) read(ctx context.Context, t table) (reading, error) {
	if time.Since(c.server.readAt) > refreshAfter {
		if err := c.refresh(ctx); err != nil {
			return reading{}, err
		}
	}

	var indexes []tablefiles.Relation
	for _, index := range t.indexes() {
		indexes = append(indexes, index.Relation)
	}

	// In our own databases, the digests show whether a row with a wrong hint matters.
	c.files.AbortHints = !c.db.own()
	result, err := c.files.Check(t.main().Relation, indexes, c.db.own())
	if err != nil || len(result.Faults) == 0 {
		return reading{Result: result}, err
	}

	got := reading{Result: result}
	got.Faults, err = c.unexplained(ctx, t, result.Faults)
	got.explained = len(got.Faults) < len(result.Faults)
	return got, err
}
