package scrub

import (
	"context"
	"path"
	"regexp"
	"slices"
	"strings"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/tablefiles"
	"kineshim/postgres/walsearch"
)

// databaseCheck reads one database.
type databaseCheck struct {
	*run
	db database
	// tables lists what to check.
	tables []table
	// relisted is a later list of the tables, which shows DDL since the first. It is nil until needed.
	relisted []table
	// listed has the first files of the relations in the catalogs. It is empty if those can't be read.
	listed map[string]bool
	// keyFiles are the files that a restore of the keys replaces.
	keyFiles []string
	// clean has the results of our own tables whose files aren't damaged, by OID.
	clean map[uint32]tablefiles.Result
	// wal covers the WAL from walFrom on.
	wal     *walsearch.Search
	walFrom record.LSN
}

// openDatabase lists a database's tables, if it accepts a session.
func (r *run) openDatabase(ctx context.Context, db database) *databaseCheck {
	c := &databaseCheck{run: r, db: db, listed: map[string]bool{}, clean: map[uint32]tablefiles.Result{}}
	if !db.connectable() {
		return c
	}

	err := damage.Confirm(ctx, db.scope(), func() (err error) {
		c.tables, err = c.list(ctx)
		return err
	})
	c.note(db.part("the catalogs", "", byCatalog+db.OID), err)

	for _, rel := range slices.Concat(c.tables...) {
		c.listed[rel.File] = true
	}
	return c
}

// checkDatabase checks a database, and discards the results if it is dropped or replaced meanwhile.
func (r *run) checkDatabase(ctx context.Context, db database) {
	before := r.results
	r.openDatabase(ctx, db).check(ctx)
	if db.own() {
		return
	}

	replaced, err := r.replaced(ctx, db)
	if replaced || err != nil {
		r.results = before
	}
	if err != nil {
		r.unverified(db.scope(), err)
	}
}

func (c *databaseCheck) check(ctx context.Context) {
	c.withdrawRemoved()
	c.addUnlisted(ctx)
	for _, t := range c.tables {
		if ctx.Err() == nil && slices.ContainsFunc(t, c.needs) {
			c.checkTable(ctx, t)
		}
	}

	// A query can spread the damage that it meets.
	if c.db.own() && c.catalogsRead() && !c.filesDamaged() {
		c.queryTables(ctx)
	}

	for i, f := range c.found {
		if slices.Contains(c.keyFiles, f.File) {
			c.found[i].OfKeys = true
		}
	}
}

// catalogsRead reports whether the database's relations could be listed.
func (c *databaseCheck) catalogsRead() bool { return len(c.listed) > 0 }

// filesDamaged reports whether a query in this database could read a damaged file. A finding that a
// query has made doesn't count, because only another query can withdraw it.
func (c *databaseCheck) filesDamaged() bool {
	return slices.ContainsFunc(c.standing(), func(f damage.Finding) bool {
		reachable := c.db.has(f) || isShared(f.File) || inCommitLog(f)
		return reachable && !strings.HasPrefix(f.Evidence, byQuery)
	})
}

// needs reports whether checking a relation can change the report.
func (c *databaseCheck) needs(rel relation) bool {
	if len(c.knownIn(rel.File)) > 0 {
		return true
	}

	// Repeating a query needs the files of the catalogs and the TOAST tables to be checked first.
	covered := c.db.own() || c.wants(rel.File)
	return covered && fits(c.found, c.db.part("", rel.File, "").Place)
}

// withdrawRemoved withdraws the findings in relations that have been dropped or rewritten.
func (c *databaseCheck) withdrawRemoved() {
	if c.db.connectable() && !c.catalogsRead() {
		return
	}
	c.withdraw(func(f damage.Finding) bool {
		return c.db.has(f) && f.File != "" && !c.listed[f.File] && c.files.Empty(f.File)
	})
}

var (
	// firstFile matches the name of a relation's first file. An unlogged relation keeps only its init
	// fork in a crash or a failover, so that counts as a relation of its own.
	firstFile = regexp.MustCompile(`^\d+(_init)?$`)
	// pagedFile matches all files of relations, including temporary ones.
	pagedFile = regexp.MustCompile(`^t?\d`)
)

// addUnlisted adds the relations that only the directory shows, and reads the files without pages.
func (c *databaseCheck) addUnlisted(ctx context.Context) {
	var files []string
	err := damage.Confirm(ctx, c.db.scope(), func() (err error) {
		files, err = c.filesOf(c.db)
		return err
	})
	c.note(c.db.part("the directory", "", byDirectory+c.db.OID), err)

	exists := func(file string) bool {
		_, ok := slices.BinarySearch(files, file)
		return ok
	}
	for _, file := range files {
		name := path.Base(file)
		unlogged := exists(file + "_init")
		switch {
		case !pagedFile.MatchString(name):
			c.checkReadable(ctx, c.db.part("file "+file, file, byRead))
		case firstFile.MatchString(name) && !c.listed[file] && !unlogged:
			rel := relation{File: file, Title: "a relation"}
			if !c.catalogsRead() && exists(file+"_vm") { // only tables have a visibility map
				rel.Layout, rel.Title = tablefiles.Heap, "a table"
			}
			c.tables = append(c.tables, table{rel})
		}
	}
}
