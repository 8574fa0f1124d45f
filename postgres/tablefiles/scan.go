package tablefiles

import (
	"errors"
	"io/fs"

	"kineshim/internal/damage"
	"kineshim/internal/record"
	"kineshim/postgres/pgpage"
)

// state is what a page can be used for.
type state uint8

const (
	// A blank page is all zeros, or beyond the end of its file.
	blank state = iota
	// A settled page hasn't changed since the checkpoint, so it can be compared with others.
	settled
	// A recent page may have changed after the checkpoint, so it proves nothing.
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
			// Only the last segment may be short.
			c.add(LostPage(rel.File, end))
		}
		return nil
	}
}

// scanSegment reads the file that begins at a block, and returns the block after its last one.
func (c *check) scanSegment(rel Relation, fork int, block uint32, visit visitor) (end uint32, err error) {
	err = c.ReadFile(fileOf(rel.File, fork, block), func(b []byte) error {
		for ; len(b) >= pgpage.Size; b = b[pgpage.Size:] {
			p := (*pgpage.Page)(b)
			s, err := c.verify(rel, fork, block, p)
			if err != nil {
				return err
			}
			if s == recent && fork != freeSpaceFork {
				c.Skipped = true
			}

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

// verify checks a page by itself, and returns its state. The error may be a Fault.
func (c *check) verify(rel Relation, fork int, block uint32, p *pgpage.Page) (state, error) {
	invalid := func(why string) (state, error) {
		return recent, fault(rel.File, Evidence{Kind: Invalid, Fork: fork, Block: block},
			"page %d of file %s %s", block%segmentPages, fileOf(rel.File, fork, block), why)
	}

	if p.Blank() {
		return blank, nil
	}
	beyondWAL, err := c.beyondWAL(p.LSN())
	if err != nil {
		return recent, err
	}

	// The checksum of a recent page is ignored, as in a base backup: a write or a copy may have torn
	// the page, and the WAL has its image.
	if p.LSN() > c.Redo && !beyondWAL {
		return recent, nil
	}

	if !c.valid(p, block) {
		again, err := c.readPage(rel.File, fork, block)
		if err != nil {
			return recent, err
		}
		overlappedWrite := again == nil || again.Blank() || c.valid(again, block)
		if overlappedWrite {
			return recent, nil
		}
		return invalid("has the wrong checksum")
	}

	if beyondWAL {
		mayPrecedeWAL := fork != mainFork || rel.Layout == Unknown // as after a crash during an index build
		if mayPrecedeWAL {
			return recent, nil
		}
		return invalid("has an LSN beyond the end of the WAL")
	}

	wrongLayout := (rel.Layout == Heap && !p.IsHeap()) || (rel.Layout == Btree && !p.IsBtree())
	if fork == mainFork && wrongLayout {
		return invalid("belongs to another relation")
	}
	return settled, nil
}

// beyondWAL reports whether the WAL hasn't reached a position. It asks PostgreSQL only if it must.
func (c *Checker) beyondWAL(lsn record.LSN) (beyond bool, err error) {
	if lsn <= max(c.Redo, c.walEnd) {
		return false, nil
	}
	c.walEnd, err = c.WALEnd()
	return lsn > c.walEnd, err
}
