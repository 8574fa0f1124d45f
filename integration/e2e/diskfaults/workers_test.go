package diskfaults

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"

	"kineshim/testkit/wait"
)

// workload is a table that an application changes without a pause, so that its rows and hints also
// change while a checkpoint writes them. No DDL touches it, which would excuse a fault.
type workload struct {
	schema
	// step is one short transaction. It keeps the number of rows.
	step string
}

const (
	// stepsPerSession is about a second of work.
	stepsPerSession = 500
	// repeatStep takes a count and a step. It runs in the server, because a checkpoint in a test takes
	// only milliseconds, and several steps must fall within it.
	repeatStep = "DO $$BEGIN FOR i IN 1..%d LOOP %s; COMMIT; PERFORM pg_sleep(0.001); END LOOP; END$$"

	createJobs = `SELECT setseed(0);
		CREATE TABLE t (id serial PRIMARY KEY, due float8, done bool DEFAULT false, v text);
		INSERT INTO t (due, v) SELECT random(), repeat(md5(g::text), 6) FROM generate_series(1, 20000) g`
	// nextJob marks the index entry of the previous job as dead.
	nextJob = "(SELECT id FROM t WHERE NOT done ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED)"
	// someRow is one of plainTable's.
	someRow = "(SELECT ceil(random() * 600)::int)"
)

var queues = []workload{
	{
		schema{name: "updating_queue", create: script{createJobs, "CREATE INDEX ON t (due) WHERE NOT done"}},
		"UPDATE t SET due = due + 1 WHERE id = " + nextJob,
	},
	{
		schema{name: "deleting_queue", create: script{createJobs, "CREATE INDEX ON t (due)"}},
		"WITH job AS (DELETE FROM t WHERE id = " + nextJob + " RETURNING due + 1, v) INSERT INTO t (due, v) TABLE job",
	},
}

var constantUpdates = []workload{
	{
		schema{name: "heap_only_updates", create: script{plainTable}},
		"UPDATE t SET v = md5(v) WHERE id = " + someRow,
	},
	{
		schema{name: "indexed_updates", create: script{plainTable, "CREATE INDEX ON t (v)"}},
		"UPDATE t SET v = md5(v) WHERE id = " + someRow,
	},
}

// createWorkloads draws a queue and a table with constant updates.
func (r *rig) createWorkloads(rng *rand.Rand) []workload {
	chosen := []workload{pick(rng, queues), pick(rng, constantUpdates)}
	for _, w := range chosen {
		w.create = slices.Concat(w.create, script{"VACUUM ANALYZE t"})
		r.createSchemas(shop, []schema{w.schema})
	}
	return chosen
}

// startWorkers runs the workloads until stop is called.
func (r *rig) startWorkers(seed uint64, workloads []workload) (stop func()) {
	ctx, cancel := context.WithCancel(r.ctx)
	var working sync.WaitGroup
	for i, w := range workloads {
		working.Go(func() { r.runWorker(ctx, newRand(seed, uint64(20+i)), w) })
	}

	return func() {
		cancel()
		working.Wait()
	}
}

// runWorker finishes its last session, so that no step overlaps the comparison of the copies.
func (r *rig) runWorker(ctx context.Context, rng *rand.Rand, w workload) {
	var steps int
	var lastErr error
	for ctx.Err() == nil {
		session := script{
			fmt.Sprintf("SELECT setseed(%f)", rng.Float64()),
			"SET synchronous_commit = local",
			fmt.Sprintf(repeatStep, stepsPerSession, w.step),
		}

		if _, err := r.runScript(r.ctx, shop, w.schema, session); err != nil {
			lastErr = err
			wait.For(ctx, changeEvery)
			continue
		}
		steps += stepsPerSession
	}

	r.logf("%s has made %d changes; last error: %v", w.name, steps, lastErr)
	if steps == 0 {
		r.t.Errorf("%s has changed nothing during the scrub: %v", w.name, lastErr)
	}
}
