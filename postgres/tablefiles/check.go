// Package tablefiles checks a table and its indexes by reading each of their files once, while
// PostgreSQL runs. It writes nothing, takes no lock, and interprets no key.
//
// A checkpoint writes every change that precedes its redo position. So a page on the disk whose LSN
// isn't after that position is as it was at that position. Such pages are called settled here.
// Together they are part of one snapshot, and must agree with each other.
//
// Hints are the exception: PostgreSQL can set one after the redo position without changing the
// page's LSN (MarkBufferDirtyHint). So a settled index page can mark an entry as dead while a
// settled heap page still has its live row, and that is no fault.
package tablefiles

import (
	"errors"
	"slices"

	"kineshim/internal/record"
	"kineshim/postgres/commitlog"
	"kineshim/postgres/pgpage"
)

// Layout is what a relation's pages hold.
type Layout string

const (
	// Unknown is for files that may be incomplete, or vanish. Only their checksums are verified.
	Unknown Layout = ""
	// Opaque is like Unknown, but the files must exist.
	Opaque Layout = "opaque"
	// Headed is like Opaque, but the first page must exist: a sequence, or an index other than a btree.
	Headed Layout = "headed"
	// Heap is a table. Its pages are compared with its btrees, its visibility map and the commit log.
	Heap Layout = "heap"
	// Btree is an index whose pages are compared with each other, and with the table.
	Btree Layout = "btree"
)

// Relation is a table, an index or a sequence.
type Relation struct {
	// File is the first file of its main fork, relative to the data directory.
	File   string
	Layout Layout
	// Partial is true if the index needn't have an entry for each row.
	Partial bool
}

// Checker reads the files of one server. It isn't safe for concurrent use.
type Checker struct {
	DataDir string
	// Redo is the redo position of a completed checkpoint or restartpoint.
	Redo record.LSN
	// OldestXID is the oldest transaction that may have been running at Redo.
	OldestXID uint32
	// Logged are the transactions whose final status must be in the commit log's files.
	Logged commitlog.Range

	// NoChecksums is true if an operator has turned data checksums off.
	NoChecksums bool
	// ListMarks fills in Result.Marked, at the cost of one more read for each dead entry.
	ListMarks bool
	// AbortHints makes it a fault if a row's hint bits call a committed transaction aborted.
	AbortHints bool
	// Cached reads what PostgreSQL would, instead of dropping each file from the page cache first.
	Cached bool

	// WALEnd returns a position that no page that has been read can exceed.
	WALEnd func() (record.LSN, error)
	// Pause is called after each read. Its error ends the check.
	Pause func(bytes int) error

	buffer []byte
	// walEnd is the last result of WALEnd.
	walEnd record.LSN
}

// Result is what one reading of the files has shown.
type Result struct {
	// Faults has at most one fault for each relation.
	Faults []Fault
	// Skipped is true if some pages weren't compared, because they weren't settled.
	Skipped bool
	// Pages is the size of a heap, and Blank lists its first pages that are all zeros.
	Pages uint32
	Blank []uint32
	// Marked has the files of the indexes that mark a live row as dead.
	Marked []string
	// LostCommit is a transaction that has committed according to a row, but not to the commit log; or 0.
	LostCommit uint32

	// suspects has the pages of all faults, including those after a relation's first.
	suspects map[suspect]bool
}

// check is the state of one Check.
type check struct {
	*Checker
	Result
	// heap is nil unless the table has the layout Heap, and was readable.
	heap *heap
	// hinted and unhinted look up the transactions of rows with and without hint bits. The former are
	// many more, and would fill a shared cache.
	hinted, unhinted *commitlog.Cache
}

// Check reads a relation and its valid indexes. With compareFlags, it also compares the pages'
// all-visible flags with the visibility map; PostgreSQL itself only warns of such a difference.
func (c *Checker) Check(table Relation, indexes []Relation, compareFlags bool) (Result, error) {
	current := &check{Checker: c, hinted: commitlog.NewCache(c.DataDir), unhinted: commitlog.NewCache(c.DataDir)}
	for _, rel := range append([]Relation{table}, indexes...) {
		err := current.readRelation(rel, compareFlags)
		if err == nil {
			continue
		}
		f, isFault := errors.AsType[Fault](err)
		if !isFault {
			return Result{}, err
		}

		// A fault that ends the read, such as a wrong checksum, replaces one that a comparison has found.
		current.Faults = slices.DeleteFunc(current.Faults, func(other Fault) bool { return other.File == f.File })
		current.add(f)
	}
	return current.Result, nil
}

func (c *check) faulty(file string) bool { return hasFaultIn(c.Faults, file) }

// add records a fault. Only the first one in each relation is reported.
func (c *check) add(f Fault) {
	c.addSuspect(f)
	if !c.faulty(f.File) {
		c.Faults = append(c.Faults, f)
	}
}

// readRelation checks all forks of a relation. The error may be a Fault.
func (c *check) readRelation(rel Relation, compareFlags bool) error {
	if err := c.readMainFork(rel); err != nil {
		return err
	}

	err := c.scan(rel, visibilityFork, func(block uint32, p *pgpage.Page, s state) error {
		if rel.Layout == Heap && s == settled {
			c.compareMap(block, p, compareFlags)
		}
		return nil
	})
	if err != nil {
		return err
	}

	// The free space map is only a hint, so nothing is compared with it.
	return c.scan(rel, freeSpaceFork, func(uint32, *pgpage.Page, state) error { return nil })
}

func (c *check) readMainFork(rel Relation) error {
	switch rel.Layout {
	case Heap:
		return c.readHeap(rel)
	case Btree:
		return c.readBtree(rel)
	}

	first := blank
	err := c.scan(rel, mainFork, func(block uint32, _ *pgpage.Page, s state) error {
		if block == 0 {
			first = s
		}
		return nil
	})
	if err == nil && rel.Layout == Headed && first == blank {
		c.add(LostPage(rel.File, 0))
	}
	return err
}
