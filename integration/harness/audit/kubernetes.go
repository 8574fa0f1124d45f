package audit

import (
	"fmt"
	"strings"
	"time"
)

const (
	// ownKeys is the number of keys of each worker, sharedKeys that of contended ones.
	ownKeys    = 8
	sharedKeys = 3
	// pageLimit is so small that small lists have several pages.
	pageLimit = 3
	// renewedKey is the key that all renewers of a load renew, under its prefix.
	renewedKey = "renewed/lease"
)

// worker creates a client that works like a controller, on its own keys and occasionally on
// contended ones.
func (l *Load) worker(number int, ep Endpoint) *client {
	c := l.client(number, l.Timeout, ep)
	c.choose = c.chooseAsController
	c.pause = func(time.Duration) time.Duration { return time.Duration((0.5 + c.rnd.Float64()) * float64(l.Think)) }
	return c
}

func (c *client) chooseAsController() Entry {
	key := fmt.Sprintf("%sw%02d/k%02d", c.load.Prefix, c.number, c.rnd.IntN(ownKeys))
	if c.rnd.IntN(10) == 0 {
		key = fmt.Sprintf("%sshared/k%02d", c.load.Prefix, c.rnd.IntN(sharedKeys))
	}
	switch n := c.rnd.IntN(100); {
	case n < 20:
		return Entry{Op: Get, Key: key}
	case n < 25:
		return Entry{Op: List, Key: key[:strings.LastIndexByte(key, '/')+1], Limit: int64(c.rnd.IntN(2) * pageLimit)}
	case n < 85:
		return c.change(Update, key)
	}
	return c.change(Delete, key)
}

// change updates or deletes a key as it was last seen, or creates it. After an unknown outcome, the
// view may be out of date: the client then retries the write, as a controller does.
func (c *client) change(op Op, key string) Entry {
	seen := c.view[key]
	switch {
	case seen == unread:
		return Entry{Op: Get, Key: key}
	case !seen.Exists():
		return Entry{Op: Create, Key: key, Compare: Compare{Target: Mod}}
	}
	return Entry{Op: op, Key: key, Looks: true, Compare: Compare{Target: Mod, Number: seen.Mod}}
}

// renewer creates a client that overwrites the lease as it was last seen, as leader election does.
// If another renewer was faster, the refusal shows the new state.
func (l *Load) renewer(number int, ep Endpoint) *client {
	c := l.client(number, l.Timeout, ep)
	c.choose = func() Entry { return c.change(Update, l.Prefix+renewedKey) }
	c.pause = func(took time.Duration) time.Duration { return l.RenewEvery - took }
	return c
}
