package scrub

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/failover/postgres/pgsession"
	"kineshim/internal/damage"
)

// databaseCheck reads one database through SQL.
type databaseCheck struct {
	*run
	db database
	// owner reads the application's tables; it is nil if they can't be read.
	admin, owner *session
	last         checkpoint
}

func (r *run) checkDatabase(ctx context.Context, db database) {
	c := &databaseCheck{run: r, db: db, admin: r.superuser(db.Name)}
	if c.owner = c.admin; !db.Own {
		c.owner = r.owner(db.Name)
	}
	defer c.admin.close()
	defer c.owner.close()
	if err := c.relations(ctx); db.Own || !errors.Is(err, errRefused) {
		r.note(db.scope(), "database "+db.Name, err)
	}
}

func (c *databaseCheck) relations(ctx context.Context) error {
	if err := c.admin.read(ctx, checkpointQuery, &c.last); err != nil {
		return err
	}
	if err := c.admin.expect(ctx, noOrphans, "pg_class lacks a relation that has columns"); err != nil {
		return err
	}
	for after := uint32(0); ; {
		list, err := c.list(ctx, after)
		if err != nil {
			return err
		}
		for _, rel := range list {
			if c.over(ctx) || c.worst.Scope >= c.db.scope() {
				return nil
			}
			err := c.relation(ctx, rel)
			if errors.Is(err, errRefused) {
				return err
			}
			c.note(c.db.scope(), rel.Name+" in database "+c.db.Name, err)
			after = rel.OID
		}
		if len(list) < relationsPerQuery {
			return nil
		}
	}
}

func (c *databaseCheck) list(ctx context.Context, after uint32) (list []relation, err error) {
	sql := fmt.Sprintf(relationsQuery, after, c.last.OldestXID, c.db.Own, relationsPerQuery)
	err = damage.Confirm(ctx, damage.Files, func() error {
		list = nil
		if err := c.admin.query(ctx, sql, &list); err != nil {
			return err
		}
		for _, rel := range list {
			if !rel.Described {
				return damage.Mismatch("the catalogs lack rows about relation %d %s", rel.OID, rel.Name)
			}
		}
		return nil
	})
	return list, err
}

// relation checks a relation, unless it is dropped or rewritten in the meantime.
func (c *databaseCheck) relation(ctx context.Context, rel relation) error {
	if rel.Path == "" {
		return nil
	}
	err := c.contents(ctx, rel)
	if err == nil || ctx.Err() != nil {
		return err
	}
	var now string
	sql := fmt.Sprintf(`SELECT to_json(coalesce(pg_relation_filepath('%d'), ''))`, rel.OID)
	if again := c.admin.query(ctx, sql, &now); again == nil && now != rel.Path {
		return nil
	} else if again != nil && !damage.IsSymptom(again) {
		return again
	}
	return err
}

func (c *databaseCheck) contents(ctx context.Context, rel relation) error {
	var pages int64
	err := damage.Confirm(ctx, damage.Files, func() (err error) {
		pages, err = c.pagesOf(rel.Path)
		return err
	})
	if err != nil {
		return err
	}
	defer c.advance(pages)
	t := table{relation: rel, session: c.admin, pages: pages, probe: c.db.Own || rel.System}
	if !rel.System {
		t.session = c.owner
	}
	if t.session == nil || !rel.OneRow && (!rel.Heap || pages == 0 && c.indexesAreEmpty(rel)) {
		return nil
	}
	if rel.ToastPath != "" {
		t.toastPages, _ = c.pagesOf(rel.ToastPath) // it is checked as a relation of its own
	}
	if err = t.check(ctx); err == nil && rel.Heap && rel.Settled {
		err = c.checkZeroed(ctx, t)
	}
	state := pgsession.SQLState(err)
	switch {
	case state == "42P01" || state == "3F000": // renamed
		return nil
	case t.session != c.admin && errors.Is(err, errRefused): // an older version has created no ScrubRole
		c.owner = nil
		return nil
	case t.session != c.admin && (strings.HasPrefix(state, "42") || state == "55000"): // altered, or not readable
		return nil
	}
	return err
}

// indexesAreEmpty reports whether each index has only its metapage. Most catalogs are like that, and
// planning queries for them would be a large part of a small scrub.
func (c *databaseCheck) indexesAreEmpty(rel relation) bool {
	return !slices.ContainsFunc(rel.Indexes, func(i index) bool {
		pages, _ := c.pagesOf(i.Path) // 0 after an error
		return pages != 1 || len(c.blank[i.Path]) > 0
	})
}

func (c *databaseCheck) advance(pages int64) {
	c.tableBytes += uint64(pages) * pageBytes
	c.progress("checking tables", c.tableBytes, max(c.tableBytes, c.totalBytes))
}

// segmentPages is the size of each of a relation's files, except the last.
const segmentPages = 1 << 30 / pageBytes

func segmentPath(first string, segment int64) string {
	if segment == 0 {
		return first
	}
	return fmt.Sprintf("%s.%d", first, segment)
}

// pagesOf returns the size of a relation. It checks the files itself, because a session that has
// them open, or their pages in shared_buffers, doesn't notice that one is missing.
func (r *run) pagesOf(first string) (pages int64, err error) {
	for segment, missing := int64(0), 0; missing < 2; segment++ {
		info, err := os.Stat(filepath.Join(r.cfg.DataDir, segmentPath(first, segment)))
		switch {
		case errors.Is(err, fs.ErrNotExist) && segment == 0:
			return 0, damage.Mismatch("file %s is missing", first)
		case errors.Is(err, fs.ErrNotExist):
			missing++
		case err != nil:
			return 0, err
		case info.Size() > 0 && pages != segment*segmentPages:
			return 0, damage.Mismatch("the file before %s is truncated or missing", segmentPath(first, segment))
		default:
			pages += info.Size() / pageBytes
		}
	}
	return pages, nil
}

// checkZeroed finds a page that is all zeros on the disk, which is valid for a new page, although
// shared_buffers has rows on it that the last checkpoint must have written.
func (c *databaseCheck) checkZeroed(ctx context.Context, t table) error {
	for segment := int64(0); segment*segmentPages < t.pages; segment++ {
		file := segmentPath(t.Path, segment)
		for _, page := range c.blank[file] {
			block := segment*segmentPages + page
			sql := fmt.Sprintf(`SELECT to_json(EXISTS (SELECT FROM ONLY %s WHERE %s AND tableoid = '%d'
				AND age(xmin) > age('%s'::xid)))`, t.Name, blocks(block, block+1), t.OID, c.last.OldestXID)
			err := damage.Confirm(ctx, damage.Files, func() error {
				var written bool
				if err := t.session.query(ctx, sql, &written); err != nil || !written {
					return err
				}
				if b, err := c.readPage(file, page); b == nil || !isZero(b) {
					return err
				}
				return damage.Mismatch("page %d of file %s is all zeros", page, file)
			})
			if err != nil {
				return err
			}
		}
	}
	return nil
}
