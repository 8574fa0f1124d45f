package pgpage

import "iter"

// The end of a btree page (access/nbtree.h).
const (
	leftAt, rightAt, btreeFlagsAt = Size - 16, Size - 12, Size - 4
	leaf, deleted, meta, halfDead = 1, 4, 8, 16
)

// TID is the position of a row.
type TID struct {
	Block uint32
	Item  uint16
}

// Links are the blocks to which a btree page points; 0 for none.
type Links struct {
	Left, Right uint32
	// Down is the first child, or the root for the metapage.
	Down uint32
}

// IsBtree reports whether the page has the layout of a btree's.
func (p *Page) IsBtree() bool { return p.uint16At(specialAt) == leftAt }

// Links returns none for a deleted page, whose links aren't maintained.
func (p *Page) Links() Links {
	const rootAt = headerBytes + 8
	flags := p.uint16At(btreeFlagsAt)
	switch {
	case flags&meta != 0:
		return Links{Down: p.uint32At(rootAt)}
	case flags&deleted != 0:
		return Links{}
	}
	l := Links{Left: p.uint32At(leftAt), Right: p.uint32At(rightAt)}
	if flags&leaf == 0 && p.firstEntry() <= p.Items() {
		at, _ := p.linePointer(p.firstEntry())
		l.Down = p.tidAt(at).Block
	}
	return l
}

// firstEntry skips the high key, which each page with a right sibling has.
func (p *Page) firstEntry() int {
	if p.uint32At(rightAt) != 0 {
		return 2
	}
	return 1
}

func (p *Page) tidAt(at int) TID {
	return TID{Block: uint32(p.uint16At(at))<<16 | uint32(p.uint16At(at+2)), Item: p.uint16At(at + 4)}
}

// Entries returns the rows to which a btree's leaf points, and whether each entry is marked as dead.
func (p *Page) Entries() iter.Seq2[TID, bool] {
	const tidBytes, postingList, countMask = 6, 0x2000, 0xfff
	return func(yield func(TID, bool) bool) {
		if p.uint16At(btreeFlagsAt)&(leaf|deleted|halfDead) != leaf {
			return
		}
		for item, last := p.firstEntry(), p.Items(); item <= last; item++ {
			at, state := p.linePointer(item)
			count := 1
			if p.uint16At(at+tidBytes)&postingList != 0 { // the tuple's TID then locates the list
				list := p.tidAt(at)
				at, count = at+int(list.Block), int(list.Item&countMask)
			}
			for i := range count {
				if !yield(p.tidAt(at+i*tidBytes), state == dead) {
					return
				}
			}
		}
	}
}
