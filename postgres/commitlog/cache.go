package commitlog

// maxCachedPages limits a Cache to 8 MiB, or 33 million transactions.
const maxCachedPages = 1024

// Cache looks up transactions in any order, and reads each page at most once.
type Cache struct {
	dataDir string
	pages   map[uint32]Page
}

// NewCache returns an empty Cache.
func NewCache(dataDir string) *Cache {
	return &Cache{dataDir: dataDir, pages: map[uint32]Page{}}
}

// Status also returns Missing if the page is unreadable, or if the cache is full.
func (c *Cache) Status(xid uint32) Status {
	number := xid / XIDsPerPage
	page, cached := c.pages[number]
	if !cached && len(c.pages) < maxCachedPages {
		page, _ = Read(c.dataDir, xid) // the scrub reports an unreadable file by itself
		c.pages[number] = page
	}
	return page.Status(xid)
}
