package hostcache

// Redirect makes connections to one address (host:port) go to another, until the process exits. It
// is for a member that has moved while this node runs.
func (c *Cache) Redirect(from, to string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for earlier, target := range c.redirects {
		if target == from {
			c.redirects[earlier] = to
		}
	}
	c.redirects[from] = to
}

// Redirected returns the address to which connections to the given one go.
func (c *Cache) Redirected(address string) string {
	if c == nil {
		return address
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if to, ok := c.redirects[address]; ok {
		return to
	}
	return address
}
