package pgpage

import "iter"

// IsHeap reports whether the page has the layout of a table's.
func (p *Page) IsHeap() bool { return p.uint16At(specialAt) == Size }

// AllVisible reports whether VACUUM has found only live rows on a heap page, and none has changed since.
func (p *Page) AllVisible() bool { return p.uint16At(flagsAt)&4 != 0 }

// Indexable reports whether an index entry may point to an item of a heap page. VACUUM removes the
// entries before it frees an item, and the later versions in a HOT chain never have any.
func (p *Page) Indexable(item int) bool {
	if item < 1 || item > p.Items() {
		return false
	}
	at, state := p.linePointer(item)
	if state == normal {
		return p.uint16At(at+infomask2At)&heapOnly == 0
	}
	return state != unused
}

// Offsets in a row's header, which begins with xmin.
const xmaxAt, ctidAt, infomask2At, infomaskAt = 4, 12, 18, 20

// Bits of a row's infomask2.
const hotUpdated, heapOnly = 0x4000, 0x8000

// Bits of a row's infomask, from htup_details.h.
const (
	xmaxLockOnly  = 0x0080
	xminCommitted = 0x0100
	xminInvalid   = 0x0200
	xminFrozen    = xminCommitted | xminInvalid
	xmaxCommitted = 0x0400
	xmaxInvalid   = 0x0800
	xmaxIsMulti   = 0x1000
)

// Row is what a row's header says about its insertion.
type Row struct {
	Inserter uint32
	// Committed is a hint, which may be missing. Frozen: Inserter no longer matters.
	Committed, Frozen bool
}

// Undeleted returns the row to which an item leads, unless a transaction may have deleted or replaced it.
func (p *Page) Undeleted(item int) (Row, bool) {
	at, state := p.linePointer(item)
	if state == redirect {
		at, state = p.linePointer(at)
	}
	mask := p.uint16At(at + infomaskAt)
	row := Row{Inserter: p.uint32At(at), Committed: mask&xminCommitted != 0, Frozen: mask&xminFrozen == xminFrozen}
	// INSERT ... ON CONFLICT takes a row back by clearing its inserter.
	return row, state == normal && mask&xmaxInvalid != 0 && row.Inserter != 0
}

// Versions returns the items in the HOT chain that begins at an item.
func (p *Page) Versions(first int) iter.Seq[int] {
	return func(yield func(int) bool) {
		item := first
		if to, state := p.linePointer(item); state == redirect {
			item = to
		}
		for range p.Items() { // a damaged chain may be circular
			if item < 1 || !p.HasRow(item) || !yield(item) {
				return
			}
			item = p.nextVersion(item)
		}
	}
}

// nextVersion returns 0 at the end of a chain. The item of an aborted update may have been reused.
func (p *Page) nextVersion(item int) int {
	at, _ := p.linePointer(item)
	next := int(p.tidAt(at + ctidAt).Item)
	nextAt, _ := p.linePointer(next)
	if p.uint16At(at+infomask2At)&hotUpdated == 0 || p.uint32At(nextAt) != p.uint32At(at+xmaxAt) {
		return 0
	}
	return next
}

// HasRow reports whether an item of a heap page has a row version of its own.
func (p *Page) HasRow(item int) bool {
	_, state := p.linePointer(item)
	return item <= p.Items() && state == normal
}

// Hint is a transaction's outcome, which a reader has copied from the commit log into a row. XID is 0
// if there is none.
type Hint struct {
	XID       uint32
	Committed bool
}

// Hints returns those about a row's inserter and its deleter.
func (p *Page) Hints(item int) (hints [2]Hint) {
	at, state := p.linePointer(item)
	if state != normal {
		return hints
	}
	mask := p.uint16At(at + infomaskAt)
	xmin := mask & xminFrozen
	if xmin == xminCommitted || xmin == xminInvalid {
		hints[0] = Hint{XID: p.uint32At(at), Committed: xmin == xminCommitted}
	}
	// A lock is marked as invalid when its transaction ends, whatever the outcome.
	xmax := mask & (xmaxCommitted | xmaxInvalid | xmaxLockOnly | xmaxIsMulti)
	if xmax == xmaxCommitted || xmax == xmaxInvalid {
		hints[1] = Hint{XID: p.uint32At(at + xmaxAt), Committed: xmax == xmaxCommitted}
	}
	return hints
}

// MapBlocks is how many heap pages a page of the visibility map describes, with two bits each.
const MapBlocks = (Size - headerBytes) * 4

// MarksVisible reports whether the visibility map's page for a heap block marks it as all-visible.
func (p *Page) MarksVisible(block uint32) bool {
	n := block % MapBlocks
	return p[headerBytes+n/4]>>(n%4*2)&1 != 0
}
