package scrub_test

import (
	"context"
	"errors"
	"reflect"
	"slices"
	"sync"
	"testing"

	"kineshim/internal/damage"
	. "kineshim/postgres/pgfixture"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/scrub"
	"kineshim/postgres/tablefiles"
)

func zeroPages(first, count int) fault { return overwrite(first*page, count*page, 0) }

func TestScrub_ComparesTheEvidenceOfTwoReadings(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	file := fileOf(t, ctx, a, shop.Database, table("large"))
	none := func(b []byte) []byte { return b }
	// Any reading that passes withdraws this finding.
	known := damage.Verdict{{Scope: damage.Applications, File: file, Evidence: "unreadable 0 0 0"}}

	type outcome struct{ damaged, inconclusive, passed bool }
	for _, c := range []struct {
		name          string
		first, second fault
		want          outcome
	}{
		{"the same lost page", zeroPages(5, 1), zeroPages(5, 1), outcome{damaged: true}},
		{"one lost page in common", zeroPages(5, 50), zeroPages(54, 9), outcome{damaged: true}},
		{"different lost pages", zeroPages(5, 1), zeroPages(6, 1), outcome{inconclusive: true}},
		{"a lost page once", zeroPages(5, 1), none, outcome{inconclusive: true}},
		{"different wrong checksums", flip(4000), flip(page + 4000), outcome{damaged: true}},
		{"a wrong checksum, then a lost page", flip(4000), zeroPages(5, 1), outcome{damaged: true}},
		{"a lost page, then a missing file", zeroPages(5, 1), remove, outcome{damaged: true}},
		{"a wrong checksum once", flip(4000), none, outcome{passed: true}},
	} {
		t.Run(c.name, func(t *testing.T) {
			repair := inject(t, a, file, c.first)
			r := a.ScrubTable(ctx, file, known, func() {
				repair()
				repair = inject(t, a, file, c.second)
			})
			repair()

			got := outcome{
				damaged:      len(r.Found) > 0,
				inconclusive: errors.Is(r.OthersErr, scrub.ErrInconclusive),
				passed:       len(r.Withdrawn) > 0,
			}
			if got != c.want || damage.IsSymptom(r.OthersErr) {
				t.Errorf("got %+v, want %+v and no symptom: %+v", got, c.want, r)
			}
		})
	}
}

func TestStillLost_OutlastsAWriteToTheIndex(t *testing.T) {
	ctx := Context(t)
	a, _ := filledPair(t, ctx)
	heap := tablefiles.Relation{File: fileOf(t, ctx, a, shop.Database, table("small")), Layout: tablefiles.Heap}
	index := tablefiles.Relation{File: fileOf(t, ctx, a, shop.Database, table("small_pkey")), Layout: tablefiles.Btree}
	inject(t, a, heap.File+"_vm", remove) // so that only the index shows the loss
	a.ZeroPage(heap.File, 1)

	files := tablefiles.Checker{
		DataDir: a.Config.DataDir, Redo: a.MustObserve(ctx).FlushLSN, Pause: func(int) error { return nil },
	}
	result, err := files.Check(heap, []tablefiles.Relation{index}, false)
	if err != nil || len(result.Faults) != 1 {
		t.Fatalf("Check() = %v, %v; want one fault", result.Faults, err)
	}

	inject(t, a, index.File, overwrite(page, 1, 1)) // a later LSN on the first leaf
	if lost, err := files.StillLost(result.Faults[0]); !lost {
		t.Errorf("at the same checkpoint, StillLost() = false, %v; want true", err)
	}

	files.Redo++ // a vacuum before the next checkpoint may have removed the entries and the page
	if lost, err := files.StillLost(result.Faults[0]); lost || err != nil {
		t.Errorf("at a later checkpoint, StillLost() = %v, %v; want false", lost, err)
	}
}

const (
	// createQueue fills about 170 pages with finished jobs, which no worker reads, and more with due
	// ones. No worker writes an id above 1, so the last leaves of the primary key stay settled.
	createQueue = `SELECT setseed(0);
		CREATE TABLE jobs (id float8, due float8, done bool, args text) WITH (autovacuum_enabled = off);
		INSERT INTO jobs SELECT random() * 1.25, random(), true, repeat('x', 200) FROM generate_series(1, 5000);
		INSERT INTO jobs SELECT random(), random(), false, repeat('x', 200) FROM generate_series(1, 25000);
		ALTER TABLE jobs ADD PRIMARY KEY (id);
		CREATE INDEX ON jobs (due) WHERE NOT done`
	addJob      = `INSERT INTO jobs VALUES (random(), random(), false, repeat('x', 200))`
	postponeJob = `UPDATE jobs SET due = due + 1
		WHERE id = (SELECT id FROM jobs WHERE NOT done ORDER BY due LIMIT 1 FOR UPDATE SKIP LOCKED)`
)

// With so few buffers, each reading skips other pages as too recent.
func TestScrub_BusyQueueIsIntactUntilItLosesPages(t *testing.T) {
	const rounds = 3
	ctx := Context(t)
	a, b := Pair(t, ctx, WithSettings(map[string]string{"shared_buffers": "1MB"}))
	a.In(ctx, "postgres", "CREATE DATABASE shop")
	a.In(ctx, shop.Database, createQueue, "ANALYZE jobs")
	file := fileOf(t, ctx, a, shop.Database, table("jobs"))

	var working sync.WaitGroup
	defer working.Wait()
	load, stop := context.WithCancel(ctx)
	defer stop()
	conn := a.Session(ctx, shop.Database)
	Check(t, "seed", pgsession.Execute(ctx, conn, "SELECT setseed(0.5)"))
	working.Go(func() {
		for i := 0; load.Err() == nil; i++ {
			err := pgsession.Execute(ctx, conn, []string{addJob, postponeJob}[i%2])
			if err != nil && !damage.IsSymptom(err) { // cleaning up an index page can meet the lost pages
				t.Errorf("work off the queue: %v", err)
				return
			}
		}
	})

	for _, n := range slices.Repeat([]*Node{a, b}, rounds) {
		if r := n.ScrubDatabase(ctx, shop.Database); !reflect.DeepEqual(r, damage.Report{}) {
			t.Errorf("the intact queue: %+v, want an empty report", r)
		}
	}

	for block := range int64(100) {
		a.ZeroPage(file, block)
	}
	for range rounds {
		if r := a.ScrubDatabase(ctx, shop.Database); !slices.Equal(filesIn(r.Found), []string{file}) {
			t.Errorf("the damaged queue: %+v, want a finding in %s", r, file)
		}
	}
}
