package tablefiles

import (
	"slices"

	"kineshim/postgres/pgpage"
)

// listIfMarked adds the index to Result.Marked if one of a page's dead entries leads to a live row.
func (b *btree) listIfMarked(leaf *pgpage.Page) error {
	if !b.ListMarks || slices.Contains(b.Marked, b.File) {
		return nil
	}
	for tid, dead := range leaf.Entries() {
		if !dead || b.heap.page(tid.Block).state != settled {
			continue
		}
		live, err := b.hasLiveVersion(tid)
		if err != nil {
			return err
		}
		if live {
			b.Marked = append(b.Marked, b.File)
			break
		}
	}
	return nil
}

// hasLiveVersion reads the page again, because the heap's summary omits updated rows until they are pruned.
func (b *btree) hasLiveVersion(tid pgpage.TID) (bool, error) {
	p, err := b.readPage(b.heap.file, mainFork, tid.Block)
	if err != nil {
		return false, err
	}
	if p == nil || !b.valid(p, tid.Block) || p.LSN() > b.Redo {
		b.Skipped = true
		return false, nil
	}
	for item := range p.Versions(int(tid.Item)) {
		if b.live(p, item) {
			return true, nil
		}
	}
	return false, nil
}
