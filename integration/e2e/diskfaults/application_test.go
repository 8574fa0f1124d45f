package diskfaults

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/testkit/wait"
)

const (
	// busySchemas is how many schemas one client keeps changing.
	busySchemas = 3
	// changeEvery is a client's pause between two changes.
	changeEvery = 80 * time.Millisecond
)

// The results of a script, apart from SQLSTATEs.
const succeeded, disconnected = "", "disconnected"

// client is an application that changes its schemas at random.
type client struct {
	*rig
	database string
	schemas  []schema
	rng      *rand.Rand
	// results counts the scripts by their result.
	results map[string]int
}

// runScript connects as the application.
func (r *rig) runScript(ctx context.Context, database string, in schema, s script) (result string, err error) {
	primary := r.Primary(ctx)
	if primary == "" {
		return disconnected, errors.New("no node serves")
	}
	s = slices.Concat(script{"SET search_path = " + in.name + ", public"}, s)
	_, err = execute(ctx, r.applicationDSN(primary, database), s...)
	_, unconnected := errors.AsType[*pgconn.ConnectError](err)
	refusal, refused := errors.AsType[*pgconn.PgError](err)
	switch {
	case err == nil:
		return succeeded, nil
	case unconnected || !refused:
		return disconnected, err
	}
	return refusal.Code, err
}

func (s schema) recreate() script {
	return slices.Concat(script{fmt.Sprintf("DROP SCHEMA IF EXISTS %s CASCADE; CREATE SCHEMA %[1]s", s.name)}, s.create)
}

func (r *rig) createSchemas(database string, schemas []schema) {
	for _, s := range schemas {
		r.until("the application creates "+s.name, func() string {
			result, err := r.runScript(r.ctx, database, s, s.recreate())
			if result == disconnected {
				return err.Error()
			}
			if result != s.failsWith {
				r.t.Fatalf("create %s: %v, want SQLSTATE %q", s.name, err, s.failsWith)
			}
			return ""
		})
	}
}

// startApplications creates all schemas, and keeps changing some until stop is called.
func (r *rig) startApplications(seed uint64) (stop func()) {
	r.createSchemas(books, booksSchemas)
	r.createSchemas(shop, shopSchemas)
	var shuffled []schema
	for _, i := range newRand(seed, 2).Perm(len(shopSchemas)) {
		shuffled = append(shuffled, shopSchemas[i])
	}
	clients := []*client{
		{database: shop, schemas: shuffled[:busySchemas]},
		{database: shop, schemas: shuffled[busySchemas : 2*busySchemas]},
		{database: books, schemas: booksSchemas},
	}
	ctx, cancel := context.WithCancel(r.ctx)
	var working sync.WaitGroup
	for i, c := range clients {
		c.rig, c.rng, c.results = r, newRand(seed, uint64(10+i)), map[string]int{}
		working.Go(func() { c.work(ctx) })
	}
	stop = sync.OnceFunc(func() {
		cancel()
		working.Wait()
	})
	r.t.Cleanup(stop)
	return stop
}

// work finishes its last script, so that none overlaps the next case.
func (c *client) work(ctx context.Context) {
	const syntaxError = "42601"
	for wait.For(ctx, changeEvery) {
		s := pick(c.rng, c.schemas)
		changes := weighted[[]script]{{8, commonChanges}, {2 * len(s.changes), s.changes}, {1, []script{s.recreate()}}}
		result, err := c.runScript(c.ctx, c.database, s, pick(c.rng, changes.draw(c.rng)))
		if result == syntaxError {
			c.t.Error(err)
		}
		c.results[result]++
	}
	done := c.results[succeeded]
	delete(c.results, succeeded)
	c.logf("a client of %s has made %d changes; failures: %v", c.database, done, c.results)
	if done == 0 && c.database == shop { // books may lack its locale throughout
		c.t.Error("the application has changed nothing")
	}
}
