package tablefiles

import (
	"slices"

	"kineshim/postgres/pgpage"
)

// btree compares an index with itself and with its heap.
type btree struct {
	*check
	Relation
	pages []btreePage
	// entries counts the index entries that point to live rows, for each page of the heap.
	entries []uint16
}

// btreePage is what is kept of an index page. Only a settled one has Links.
type btreePage struct {
	pgpage.Links
	state state
}

// readBtree checks an index. Its table must have been read.
func (c *check) readBtree(rel Relation) error {
	b := &btree{check: c, Relation: rel, entries: make([]uint16, c.Pages)}
	if err := c.scan(rel, mainFork, b.visit); err != nil {
		return err
	}

	b.compareLinks()

	// An entry that seems to be missing may be on a recent page.
	changed := slices.ContainsFunc(b.pages, func(p btreePage) bool { return p.state == recent })
	if b.comparable() && !rel.Partial && !changed {
		b.compareCounts()
	}
	return nil
}

// comparable reports whether the heap is intact, so that a difference can be blamed on the index.
func (b *btree) comparable() bool { return b.heap != nil && !b.faulty(b.heap.file) }

func (b *btree) inconsistent(block uint32, format string, args ...any) {
	b.add(fault(b.File, Evidence{Kind: Inconsistent, Block: block}, format, args...))
}

func (b *btree) visit(block uint32, p *pgpage.Page, s state) error {
	if s != settled {
		b.pages = append(b.pages, btreePage{state: s})
		return nil
	}
	b.pages = append(b.pages, btreePage{Links: p.Links(), state: s})

	if b.heap == nil {
		return nil
	}
	if b.comparable() {
		if err := b.listIfMarked(p); err != nil {
			return err
		}
	}
	return b.compareEntries(block, p)
}

// compareEntries looks up the row of each entry on a settled page, and counts the live ones.
func (b *btree) compareEntries(block uint32, p *pgpage.Page) error {
	for tid := range p.Entries() {
		page := b.heap.page(tid.Block)
		switch {
		case page.state == blank:
			b.addLost(b.heap.file, tid.Block, referrer{file: b.File, block: block})
		case page.state == recent:
			// The row may have been removed since the checkpoint.
		case !b.heap.indexable.has(page, tid.Item):
			return b.dangling(block, p, tid)
		case b.heap.live.has(page, tid.Item):
			b.entries[tid.Block]++
		}
	}
	return nil
}

// dangling blames the older of the two pages for an entry without a row. Either the heap has missed
// the row's insertion, or the index has missed its removal.
func (b *btree) dangling(block uint32, leaf *pgpage.Page, tid pgpage.TID) error {
	p, err := b.readPage(b.heap.file, mainFork, tid.Block)
	if err != nil {
		return err
	}

	indexIsOlder := p != nil && p.LSN() > leaf.LSN()
	if indexIsOlder {
		if b.comparable() {
			b.inconsistent(block, "page %d of file %s points to a row that the table lacks", block, b.File)
		}
		return nil
	}

	b.add(fault(b.heap.file, Evidence{Kind: Stale, Block: tid.Block, Item: tid.Item},
		"page %d of file %s lacks a row that an index has", tid.Block, b.heap.file))
	return nil
}

// page returns a blank page for a block beyond the end of the index.
func (b *btree) page(block uint32) btreePage {
	if block >= uint32(len(b.pages)) {
		return btreePage{}
	}
	return b.pages[block]
}

// compareLinks checks that the metapage and all linked pages exist, and that siblings link back.
// One WAL record changes both directions of such a link, so settled siblings always agree.
func (b *btree) compareLinks() {
	if b.page(0).state == blank {
		b.add(LostPage(b.File, 0))
	}

	for i, p := range b.pages {
		block := uint32(i)
		for _, to := range []uint32{p.Left, p.Right, p.Down} {
			if to != 0 && b.page(to).state == blank {
				b.addLost(b.File, to, referrer{file: b.File, block: block})
			}
		}

		left, right := b.page(p.Left), b.page(p.Right)
		leftDisagrees := p.Left != 0 && left.state == settled && left.Right != block
		rightDisagrees := p.Right != 0 && right.state == settled && right.Left != block
		if leftDisagrees || rightDisagrees {
			b.inconsistent(block, "page %d of file %s has a sibling that doesn't link back", block, b.File)
		}
	}
}

// compareCounts expects one entry for each live row.
func (b *btree) compareCounts() {
	for block, page := range b.heap.pages {
		if b.entries[block] != page.rows {
			b.inconsistent(uint32(block), "file %s has %d entries for the %d rows on page %d of the table",
				b.File, b.entries[block], page.rows, block)
		}
	}
}
