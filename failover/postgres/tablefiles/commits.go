package tablefiles

import (
	"fmt"

	"kineshim/failover/postgres/pgpage"
)

const (
	// pg_xact has two bits for each transaction.
	xidsPerPage, xactPagesPerFile = 4 * pgpage.Size, 32
	statusCommitted               = 1
	// maxXactPages limits how much of it one Check reads. Most older rows have hint bits.
	maxXactPages = 1024
)

// live reports whether an item is known to have been a committed row at the checkpoint. Any other row
// may lack index entries, because it is dead, or was being inserted.
func (c *check) live(p *pgpage.Page, item int) bool {
	if p.AllVisible() {
		return true
	}
	row, ok := p.Undeleted(item)
	if !ok || row.Frozen {
		return ok
	}
	ended := int32(row.Inserter-c.OldestXID) < 0
	return ended && (row.Committed || c.committed(row.Inserter))
}

func (c *check) committed(xid uint32) bool {
	n := xid / xidsPerPage
	p, read := c.xact[n]
	if !read && len(c.xact) < maxXactPages {
		// The scrub reports an unreadable pg_xact by itself.
		p, _ = c.readPage(fmt.Sprintf("pg_xact/%04X", n/xactPagesPerFile), mainFork, n%xactPagesPerFile)
		c.xact[n] = p
	}
	return p != nil && p[xid%xidsPerPage/4]>>(xid%4*2)&3 == statusCommitted
}
