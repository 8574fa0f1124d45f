package pgpage

// IsHeap reports whether the page has the layout of a table's.
func (p *Page) IsHeap() bool { return p.uint16At(specialAt) == Size }

// AllVisible reports whether VACUUM has found only live rows on a heap page, and none has changed since.
func (p *Page) AllVisible() bool { return p.uint16At(flagsAt)&4 != 0 }

// Indexable reports whether an index entry may point to an item of a heap page. VACUUM removes the
// entries before it frees an item, and the later versions in a HOT chain never have any.
func (p *Page) Indexable(item int) bool {
	const infomask2At, heapOnly = 18, 0x8000
	if item < 1 || item > p.Items() {
		return false
	}
	at, state := p.linePointer(item)
	if state == normal {
		return p.uint16At(at+infomask2At)&heapOnly == 0
	}
	return state != unused
}

// Row is what a row's header says about its insertion.
type Row struct {
	Inserter uint32
	// Committed is a hint, which may be missing. Frozen: Inserter no longer matters.
	Committed, Frozen bool
}

// Undeleted returns the row to which an item leads, unless a transaction may have deleted or replaced it.
func (p *Page) Undeleted(item int) (Row, bool) {
	const infomaskAt, committed, frozen, noDeleter = 20, 0x100, 0x300, 0x800
	at, state := p.linePointer(item)
	if state == redirect {
		at, state = p.linePointer(at)
	}
	mask := p.uint16At(at + infomaskAt)
	row := Row{Inserter: p.uint32At(at), Committed: mask&committed != 0, Frozen: mask&frozen == frozen}
	// INSERT ... ON CONFLICT takes a row back by clearing its inserter.
	return row, state == normal && mask&noDeleter != 0 && row.Inserter != 0
}

// MapBlocks is how many heap pages a page of the visibility map describes, with two bits each.
const MapBlocks = (Size - headerBytes) * 4

// MarksVisible reports whether the visibility map's page for a heap block marks it as all-visible.
func (p *Page) MarksVisible(block uint32) bool {
	n := block % MapBlocks
	return p[headerBytes+n/4]>>(n%4*2)&1 != 0
}
