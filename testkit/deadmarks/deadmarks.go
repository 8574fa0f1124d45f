// Package deadmarks marks the entries of a PostgreSQL B-tree as dead, as reads do on a server that has
// lost the table's pages.
package deadmarks

import (
	"encoding/binary"
	"os"

	"kineshim/postgres/pgpage"
)

// From storage/bufpage.h, storage/itemid.h and access/nbtree.h.
const (
	checksumAt, pointersAt, pointerBytes = 8, 24, 4
	dead                                 = 3 << 15
	flagsAt, leaf                        = pgpage.Size - 4, 1
)

// Set marks all entries in an index's file. Its server must be stopped.
func Set(path string) error {
	content, err := os.ReadFile(path)
	if err != nil {
		return err
	}
	for block := range len(content) / pgpage.Size {
		page := (*pgpage.Page)(content[block*pgpage.Size:])
		if page[flagsAt]&leaf != 0 {
			markLeaf(page)
			binary.LittleEndian.PutUint16(page[checksumAt:], page.Checksum(uint32(block)))
		}
	}
	return os.WriteFile(path, content, 0o600)
}

func markLeaf(page *pgpage.Page) {
	for i := range page.Items() {
		if isHighKey := i == 0 && page.Links().Right != 0; isHighKey {
			continue
		}
		pointer := page[pointersAt+i*pointerBytes:]
		binary.LittleEndian.PutUint32(pointer, binary.LittleEndian.Uint32(pointer)|dead)
	}
}
