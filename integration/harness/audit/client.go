package audit

import (
	"context"
	"fmt"
	"math/rand/v2"
	"strings"
	"time"

	"kineshim/integration/harness/watchcheck"
	"kineshim/testkit/wait"
)

// afterError is the pause after an error, so that clients don't hammer a store that is down.
const afterError = 20 * time.Millisecond

// client is one of a load's clients, for a single goroutine.
type client struct {
	load      *Load
	number    int
	endpoints []Endpoint // chosen at random
	timeout   time.Duration
	rnd       *rand.Rand
	// choose generates a request. pause returns the delay until the next one, given how long the
	// last one took.
	choose func() Entry
	pause  func(took time.Duration) time.Duration
	// view is the state of each key as the client last saw it. It may be out of date, like a
	// controller's cache; the store's comparison makes that harmless.
	view map[string]watchcheck.KV
	// revision is the newest that the client knows.
	revision int64
	count    int
}

// unread is the state of a key that exists at a revision which the answer didn't reveal.
var unread = watchcheck.KV{Mod: -1}

func (l *Load) client(number int, timeout time.Duration, endpoints ...Endpoint) *client {
	return &client{load: l, number: number, endpoints: endpoints, timeout: timeout, view: map[string]watchcheck.KV{},
		rnd: rand.New(rand.NewPCG(l.Seed, uint64(number)))}
}

func (c *client) run(ctx context.Context) {
	for ctx.Err() == nil {
		wait.For(ctx, c.step(ctx))
	}
}

// step sends one request, which isn't canceled with ctx. It returns the delay before the next.
func (c *client) step(ctx context.Context) time.Duration {
	e := c.choose()
	e.Worker = c.number
	if e.Op.Puts() {
		c.count++
		e.Nonce = fmt.Sprintf("%s%d-%d", c.load.Prefix, c.number, c.count)
	}
	done := c.load.Recorder.do(context.WithoutCancel(ctx), c.endpoints[c.rnd.IntN(len(c.endpoints))], e, c.timeout)
	c.learn(&done)
	pause := c.pause(time.Duration(done.End - done.Start))
	if done.Code != "" {
		pause = max(pause, afterError)
	}
	return pause
}

// learn updates the view.
func (c *client) learn(e *Entry) {
	if !e.answered() || e.Op == GetStale || e.Op == GetAt {
		return
	}
	c.revision = max(c.revision, e.Revision)
	switch {
	case e.Op == List:
		for key := range c.view {
			if strings.HasPrefix(key, e.Key) {
				c.view[key] = e.Seen[key]
			}
		}
	case e.changed() && e.Op.Puts():
		for _, key := range e.keys() {
			c.view[key] = c.view[key].Next(e.Nonce, e.Revision)
		}
	case e.Op.Deletes() && e.Outcome == Acknowledged || e.showsTombstone():
		c.view[e.Key] = watchcheck.KV{}
	case e.looked():
		for _, key := range e.keys() {
			c.view[key] = e.Seen[key]
		}
	case e.Op == Create:
		c.view[e.Key] = unread
	}
}
