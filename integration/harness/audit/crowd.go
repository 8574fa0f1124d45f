package audit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// crowdKeys is how many keys a crowd contends for at a time.
	crowdKeys = 5
	// agoAtMost is how many revisions a historical read goes back at most.
	agoAtMost = 50
)

// Habits define how a member of a crowd behaves.
type Habits struct {
	// Nodes are chosen at random.
	Nodes []string
	// Timeout applies to each request. With a short one, some request is always in flight to a
	// frozen node.
	Timeout time.Duration
	// Think is the average pause between requests.
	Think time.Duration
	// Reads is the percentage of requests that read.
	Reads int
	// Pairs is the percentage of writes that write two keys at once.
	Pairs int
}

// Member is a client that sends requests of all kinds. Its endpoints are those of its nodes.
type Member struct {
	Habits
	Endpoints []Endpoint
}

// Crowd is a group of clients that contend for a few keys.
type Crowd struct {
	Members    []Member
	generation atomic.Int64 // of the keys
}

// Renew switches to new keys. It is safe for concurrent use.
func (c *Crowd) Renew() { c.generation.Add(1) }

// Family is the prefix of the i-th key in every generation of a crowd's keys.
func Family(prefix string, i int) string { return fmt.Sprintf("%sk%d/", prefix, i) }

func (l *Load) crowd(ctx context.Context) {
	var running sync.WaitGroup
	for i, m := range l.Crowd.Members {
		running.Go(func() { l.member(l.Workers+len(l.Renewers)+i, m).run(ctx) })
	}
	running.Wait()
}

func (l *Load) member(number int, m Member) *client {
	c := l.client(number, m.Timeout, m.Endpoints...)
	c.pause = func(time.Duration) time.Duration { return time.Duration(c.rnd.Float64() * 2 * float64(m.Think)) }
	c.choose = func() Entry {
		keys := l.someKeys(c.rnd)
		if c.rnd.IntN(100) < m.Reads {
			return c.chooseRead(keys)
		}
		if c.rnd.IntN(100) < m.Pairs {
			return Entry{Op: PutPair, Key: keys[0], Second: keys[1]}
		}
		e := c.chooseWrite(keys[0])
		e.Looks = c.rnd.IntN(10) < 7
		return e
	}
	return c
}

// someKeys returns two different keys of the current generation.
func (l *Load) someKeys(rnd *rand.Rand) [2]string {
	generation := l.Crowd.generation.Load()
	i := rnd.Perm(crowdKeys)
	return [2]string{fmt.Sprintf("%s%04d", Family(l.Prefix, i[0]), generation),
		fmt.Sprintf("%s%04d", Family(l.Prefix, i[1]), generation)}
}

func (c *client) chooseRead(keys [2]string) Entry {
	switch n := c.rnd.IntN(100); {
	case n < 65:
		return Entry{Op: Get, Key: keys[0]}
	case n < 83:
		return Entry{Op: GetPair, Key: keys[0], Second: keys[1]}
	case n < 93 || c.revision <= agoAtMost:
		return Entry{Op: GetStale, Key: keys[0]}
	}
	return Entry{Op: GetAt, Key: keys[0], At: c.revision - c.rnd.Int64N(agoAtMost)}
}

func (c *client) chooseWrite(key string) Entry {
	seen := c.view[key]
	update := func(compare Compare) Entry { return Entry{Op: Update, Key: key, Compare: compare} }
	n := c.rnd.IntN(100)
	switch {
	case n < 18:
		return Entry{Op: Put, Key: key}
	case n < 25 || n < 80 && !seen.Exists():
		return Entry{Op: Create, Key: key, Compare: Compare{Target: Mod}}
	case n < 60:
		return update(Compare{Target: Mod, Number: seen.Mod})
	case n < 72:
		return update(Compare{Target: Value, Nonce: seen.Value})
	case n < 76:
		return update(Compare{Target: Version, Number: seen.Version})
	case n < 80:
		return update(Compare{Target: Created, Number: seen.Create})
	case n < 92:
		return Entry{Op: Delete, Key: key, Compare: Compare{Target: Mod, Number: seen.Mod}}
	}
	return Entry{Op: Remove, Key: key}
}
