package tablefiles

import (
	"kineshim/postgres/commitlog"
	"kineshim/postgres/pgpage"
)

// live reports whether an item is known to have been a committed row at the checkpoint. Any other row
// may lack index entries, because it is dead, or was being inserted.
func (c *check) live(p *pgpage.Page, item int) bool {
	if p.AllVisible() {
		return true
	}

	row, ok := p.Undeleted(item)
	if !ok {
		return false
	}
	if row.Frozen {
		return true
	}

	ended := commitlog.Precedes(row.Inserter, c.OldestXID)
	return ended && (row.Committed || c.unhinted.Status(row.Inserter) == commitlog.Committed)
}

// compareHints compares the hint bits on a settled heap page with the commit log.
func (c *check) compareHints(file string, block uint32, p *pgpage.Page) {
	if c.NoChecksums { // the read may have been torn
		return
	}

	for item := 1; item <= p.Items(); item++ {
		for _, hint := range p.Hints(item) {
			if !c.Logged.Has(hint.XID) {
				continue
			}

			status := c.hinted.Status(hint.XID)
			switch {
			case status == commitlog.Missing:
				// There is no status to compare the hint with.
			case hint.Committed && status != commitlog.Committed:
				c.LostCommit = hint.XID
			case !hint.Committed && status == commitlog.Committed && c.AbortHints:
				evidence := Evidence{Kind: Reverted, Block: block, Item: uint16(item)}
				c.add(fault(file, evidence, "page %d of file %s treats committed transaction %d as aborted", block, file, hint.XID))
			}
		}
	}
}
