package tablefiles

import (
	"errors"
	"io/fs"

	"kineshim/failover/postgres/pgpage"
	"kineshim/internal/damage"
	"kineshim/internal/record"
)

// state is what a page can be used for.
type state uint8

const (
	// blank also stands for a page beyond the end.
	blank state = iota
	settled
	// recent: it was changed after the checkpoint.
	recent
)

type visitor func(block uint32, p *pgpage.Page, s state) error

// scan verifies and visits the pages of a fork in order. The error may be a Fault.
func (c *check) scan(rel Relation, fork int, visit visitor) error {
	required := fork == mainFork && rel.Layout != Unknown
	for first := uint32(0); ; first += segmentPages {
		end, err := c.scanSegment(rel, fork, first, visit)
		missing := errors.Is(err, fs.ErrNotExist)
		switch {
		case missing && required && first == 0:
			return fault(rel.File, Evidence{Kind: Unreadable}, "file %s is missing", rel.File)
		case errors.As(err, new(*fs.PathError)) && damage.IsSymptom(err):
			return fault(rel.File, Evidence{Kind: Unreadable}, "%v", err)
		case err != nil && !missing:
			return err
		case end-first >= segmentPages:
			continue
		case required && !c.Empty(fileOf(rel.File, fork, first+segmentPages)):
			c.add(LostPage(rel.File, end))
		}
		return nil
	}
}

func (c *check) scanSegment(rel Relation, fork int, block uint32, visit visitor) (end uint32, err error) {
	err = c.ReadFile(fileOf(rel.File, fork, block), func(b []byte) error {
		for ; len(b) >= pgpage.Size; b = b[pgpage.Size:] {
			p := (*pgpage.Page)(b)
			s, err := c.verify(rel, fork, block, p)
			if err != nil {
				return err
			}
			c.Skipped = c.Skipped || s == recent && fork != freeSpaceFork
			if err := visit(block, p, s); err != nil {
				return err
			}
			block++
		}
		return nil
	})
	return block, err
}

func (c *Checker) valid(p *pgpage.Page, block uint32) bool { return c.NoChecksums || p.Valid(block) }

// verify ignores the checksum of a recent page, as a base backup does: a write or a copy may have
// torn it, and the WAL has its image.
func (c *check) verify(rel Relation, fork int, block uint32, p *pgpage.Page) (state, error) {
	invalid := func(why string) (state, error) {
		return recent, fault(rel.File, Evidence{Kind: Invalid, Fork: fork, Block: block},
			"page %d of file %s %s", block%segmentPages, fileOf(rel.File, fork, block), why)
	}
	if p.Blank() {
		return blank, nil
	}
	future, err := c.beyondWAL(p.LSN())
	switch {
	case err != nil || p.LSN() > c.Redo && !future:
		return recent, err
	case !c.valid(p, block):
		again, err := c.readPage(rel.File, fork, block)
		if again == nil || again.Blank() || c.valid(again, block) { // the read overlapped a write
			return recent, err
		}
		return invalid("has the wrong checksum")
	case future && (fork != mainFork || rel.Layout == Unknown): // as after a crash during an index build
		return recent, nil
	case future:
		return invalid("has an LSN beyond the end of the WAL")
	case fork == mainFork && (rel.Layout == Heap && !p.IsHeap() || rel.Layout == Btree && !p.IsBtree()):
		return invalid("belongs to another relation")
	}
	return settled, nil
}

func (c *Checker) beyondWAL(lsn record.LSN) (beyond bool, err error) {
	if lsn <= max(c.Redo, c.walEnd) {
		return false, nil
	}
	c.walEnd, err = c.WALEnd()
	return lsn > c.walEnd, err
}
