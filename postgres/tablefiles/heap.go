package tablefiles

import "kineshim/postgres/pgpage"

// maxBlank limits Result.Blank. The pages that PostgreSQL has added but not written yet come last.
const maxBlank = 64

// heap sums up a table in 12 bytes for each page, and two bits for each row.
type heap struct {
	file  string
	pages []heapPage
	// indexable has the items of settled pages that may have an index entry, and live those that must.
	indexable, live itemSet
}

type heapPage struct {
	// bitmapAt is the offset of the page's bitmap in an itemSet.
	bitmapAt uint32
	// items counts the line pointers, and rows those that lead to a live row.
	items, rows uint16
	state       state
	allVisible  bool
}

// readHeap checks a table, and keeps its summary for the comparisons that follow.
func (c *check) readHeap(rel Relation) error {
	h := &heap{file: rel.File}
	err := c.scan(rel, mainFork, func(block uint32, p *pgpage.Page, s state) error {
		if s == blank && len(c.Blank) < maxBlank {
			c.Blank = append(c.Blank, block)
		}
		if s == settled {
			c.compareHints(rel.File, block, p)
		}
		c.summarize(h, p, s)
		return nil
	})
	if err != nil {
		return err
	}

	c.heap, c.Pages = h, uint32(len(h.pages))
	return nil
}

// summarize appends a page to the heap's summary.
func (c *check) summarize(h *heap, p *pgpage.Page, s state) {
	if s == settled && p.LSN() == 0 { // a new page is initialized without WAL, at any time
		s = recent
	}

	page := heapPage{state: s, bitmapAt: uint32(len(h.indexable))}
	if s == settled {
		page.items, page.allVisible = uint16(p.Items()), p.AllVisible()
		h.indexable = append(h.indexable, make([]byte, page.items/8+1)...)
		h.live = append(h.live, make([]byte, page.items/8+1)...)
	}

	for item := uint16(1); item <= page.items; item++ {
		if !p.Indexable(int(item)) {
			continue
		}
		h.indexable.add(page, item)
		if c.live(p, int(item)) {
			h.live.add(page, item)
			page.rows++
		}
	}
	h.pages = append(h.pages, page)
}

// page returns a blank page for a block beyond the end of the table.
func (h *heap) page(block uint32) heapPage {
	if block >= uint32(len(h.pages)) {
		return heapPage{}
	}
	return h.pages[block]
}

// itemSet has a bitmap for each page.
type itemSet []byte

func (s itemSet) add(page heapPage, item uint16) { s[page.bitmapAt+uint32(item/8)] |= 1 << (item % 8) }

func (s itemSet) has(page heapPage, item uint16) bool {
	return item <= page.items && s[page.bitmapAt+uint32(item/8)]>>(item%8)&1 != 0
}

// compareMap checks the heap pages that a settled page of the visibility map marks.
func (c *check) compareMap(mapBlock uint32, p *pgpage.Page, compareFlags bool) {
	file := c.heap.file
	for n := range uint32(pgpage.MapBlocks) {
		block := mapBlock*pgpage.MapBlocks + n
		if !p.MarksVisible(block) {
			continue
		}

		page := c.heap.page(block)
		switch {
		case page.state == blank:
			c.addLost(file, block, referrer{file: file, fork: visibilityFork, block: mapBlock})
		case compareFlags && page.state == settled && !page.allVisible:
			evidence := Evidence{Kind: Inconsistent, Block: block}
			c.add(fault(file, evidence, "page %d of file %s contradicts the visibility map", block, file))
		}
	}
}
