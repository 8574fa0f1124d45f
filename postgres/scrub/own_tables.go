package scrub

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"kineshim/internal/damage"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/tablefiles"
)

// pagesPerQuery keeps a statement to a few milliseconds, which is how long it can delay replay or DDL.
const pagesPerQuery = 128

// queryTables reads one of our own databases through SQL, which also sees the changes since the
// checkpoint, and compares keys. No application can put code there.
func (c *databaseCheck) queryTables(ctx context.Context) {
	s := c.session(c.db, lookupSettings)
	defer s.close()

	var all map[uint32]ownTable
	err := s.expect(ctx, catalogsAgree, "they lack rows about a relation")
	if err == nil {
		err = damage.Confirm(ctx, damage.Files, func() error { return s.query(ctx, ownTablesQuery, &all) })
	}
	c.note(c.db.part("the catalogs", "", byCatalogQuery+c.db.OID), err)

	for _, t := range c.tables {
		own, exists := all[t.main().OID]
		files, clean := c.clean[t.main().OID]
		wanted := c.wants(t.main().File) && c.needs(t.main())
		if !exists || !clean || !wanted || ctx.Err() != nil {
			continue
		}

		toast, toastClean := c.clean[own.Toast]
		q := tableQuery{ownTable: own, session: s, pages: files.Pages}
		q.values = toastClean && toast.Pages > 0 && toast.Pages <= pagesPerQuery
		c.queryTable(ctx, t, q)
	}
}

// queryTable checks one table through SQL, and records the result, unless DDL has interfered.
func (c *databaseCheck) queryTable(ctx context.Context, t table, q tableQuery) {
	err := q.check(ctx)
	if err == nil && q.Heap && t.main().Old {
		err = c.checkBlank(ctx, t.main(), q)
	}
	if err != nil {
		altered, listErr := c.altered(ctx, t)
		renamed := slices.Contains([]string{unknownTable, unknownColumn, unknownSchema}, pgsession.SQLState(err))
		if listErr == nil && (altered || renamed) {
			return
		}
		err = cmp.Or(listErr, err)
	}

	if f, ok := errors.AsType[tablefiles.Fault](err); ok {
		c.noteFault(t.main().Title, f)
		return
	}

	// A failure is recorded under this server's role. A pass on a primary withdraws the findings of
	// both roles, but a pass on a standby only its own; see byPrimaryQuery.
	if c.server.Standby || err == nil {
		c.note(c.db.part(t.main().Title, t.main().File, byQuery), err)
	}
	if !c.server.Standby {
		c.note(c.db.part(t.main().Title, t.main().File, byPrimaryQuery), err)
	}
}

// checkBlank returns the Fault of a page that is still all zeros on the disk, although shared_buffers
// has rows on it that the last checkpoint must have written.
func (c *databaseCheck) checkBlank(ctx context.Context, rel relation, q tableQuery) error {
	for _, block := range c.clean[rel.OID].Blank {
		sql := fmt.Sprintf(`SELECT to_json(EXISTS (SELECT FROM ONLY %s WHERE %s AND tableoid = '%d'
			AND age(xmin) > age('%d'::xid)))`, q.Name, blocks(block, block+1), rel.OID, c.server.OldestXID)
		fault := tablefiles.LostPage(rel.File, block)

		err := damage.Confirm(ctx, damage.Files, func() error {
			var written bool
			if err := q.session.query(ctx, sql, &written); err != nil || !written {
				return err
			}
			if lost, err := c.files.StillLost(fault); !lost {
				return err
			}
			return fault
		})

		if damage.In(err).Scope != damage.None {
			return fault
		}
		if err != nil {
			return err
		}
	}
	return nil
}
