package compaction

import (
	"math/rand/v2"
	"testing"
	"time"
)

func TestBacklog_KubernetesCausesOneDeletionAnHour(t *testing.T) {
	b := backlog{batch: DefaultBatch, maxRows: 1000}
	deletions := 0
	for now := time.Duration(0); now < 24*time.Hour; now += backlogPoll {
		at := time.Unix(0, 0).Add(now)
		p := pressure{compactions: 1 + int64(now/(5*time.Minute))}
		b.observe(p.compactions, at)
		if b.due(p, at) {
			deletions++
			b.clear(p)
		}
	}
	if deletions != 24 {
		t.Errorf("%d deletions in a day, want 24", deletions)
	}
}

// Whatever the compactions and the load, no row waits longer than its limit or under pressure, and
// none is deleted early without a reason.
func TestBacklog_IsBounded(t *testing.T) {
	seed := rand.Uint64()
	t.Log("seed", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	const maxRows = 1000
	for range 200 {
		now := time.Unix(0, 0)
		b := backlog{batch: r.IntN(2 * DefaultBatch), maxRows: maxRows}
		b.inherit(1, now)
		deadlines := []time.Time{now.Add(inheritedDelay)} // one for each waiting compaction
		var revision, total, written int64 = 1, 0, 0
		compactions, odds := 0, 1+r.IntN(100)
		for range 500 {
			now = now.Add(time.Minute)
			if r.IntN(odds) == 0 {
				revision++
				compactions++
				deadlines = append(deadlines, now.Add(maxDelay))
			}
			more := r.Int64N(maxBacklogBytes / 40)
			total += more
			written += more
			p := pressure{urgent: r.IntN(200) == 0, oldRows: r.IntN(maxRows + 5), compactions: revision - 1, bytes: total}
			pressed := p.urgent || p.oldRows >= maxRows || written >= maxBacklogBytes
			want := len(deadlines) > 0 && (pressed || compactions >= b.batch || !now.Before(deadlines[0]))
			b.observe(revision, now)
			if got := b.due(p, now); got != want {
				t.Fatalf("due is %t at %v, with %+v and %+v", got, now, p, b)
			}
			if want {
				b.clear(p)
				deadlines, compactions, written = nil, 0, 0
			}
		}
	}
}

func TestBacklog_AdvancesOnlyWithANewCompaction(t *testing.T) {
	for _, inherited := range []int64{-1, 100} {
		var b backlog
		b.inherit(inherited, time.Now())
		b.observe(inherited, time.Now())
		if b.advanced() {
			t.Errorf("it has only inherited revision %d", inherited)
		}
		b.observe(200, time.Now())
		if !b.advanced() {
			t.Errorf("it ignores a compaction after revision %d", inherited)
		}
	}
}
