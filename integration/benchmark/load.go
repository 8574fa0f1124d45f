package benchmark

import (
	"context"
	"errors"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/testkit/wait"
)

// Load is a number of workers that each repeat the same operation for a while.
type Load struct {
	Server  *Server
	Workers int
	// Warm precedes Window, which is measured. Operations still in flight after it have Grace to
	// finish before they are canceled.
	Warm, Window, Grace time.Duration
	// Do performs one operation. ErrNothingLeft stops the measurement.
	Do func(ctx context.Context, w *Worker) error
}

// ErrNothingLeft means that an operation has run out of work.
var ErrNothingLeft = errors.New("nothing is left to work on")

// errorPause keeps a worker whose requests fail immediately from saturating the CPU.
const errorPause = 10 * time.Millisecond

// Result is what a load has measured. Latencies are milliseconds.
type Result struct {
	Operations float64
	Window     time.Duration
	// Total includes the operations of the warm-up and the grace period.
	Total      float64
	Latencies  []float64
	Errors     int
	FirstError string
}

// Add adds another load's result, as if both were one.
func (r *Result) Add(o Result) {
	r.Operations += o.Operations
	r.Window += o.Window
	r.Total += o.Total
	r.Latencies = append(r.Latencies, o.Latencies...)
	r.Errors += o.Errors
	if r.FirstError == "" {
		r.FirstError = o.FirstError
	}
}

// PerSecond is the rate of operations.
func (r *Result) PerSecond() float64 {
	if r.Window <= 0 {
		return 0
	}
	return r.Operations / r.Window.Seconds()
}

func (r *Result) fail(err error) { r.Add(Result{Errors: 1, FirstError: err.Error()}) }

// Worker is one worker of a load. Only its own goroutine may use it.
type Worker struct {
	Index int
	KV    etcdserverpb.KVClient

	operations []stretch
	parts      []stretch
	failed     Result
	nothing    time.Time // when it ran out of work
}

// stretch is the time of an operation, or of a part of one.
type stretch struct {
	from, to time.Time
	weight   float64
}

// Count records a part of the current operation that has just finished. Operations without parts
// count as a whole when they succeed.
func (w *Worker) Count(from time.Time, part float64) {
	w.parts = append(w.parts, stretch{from, time.Now(), part})
}

func (w *Worker) work(ctx context.Context, until time.Time, do func(context.Context, *Worker) error) {
	for ctx.Err() == nil && time.Now().Before(until) {
		begun, before := time.Now(), len(w.parts)
		err := do(ctx, w)
		switch {
		case errors.Is(err, ErrNothingLeft):
			w.nothing = begun
			return
		case err != nil && ctx.Err() != nil:
			// It was canceled: its parts count, and it took at least this long.
		case err != nil:
			w.failed.fail(err)
			wait.For(ctx, errorPause)
			continue
		case len(w.parts) == before:
			w.Count(begun, 1)
		}
		w.operations = append(w.operations, stretch{begun, time.Now(), 1})
	}
}

// Run runs the load to completion.
func (l Load) Run(ctx context.Context) Result {
	ctx, cancel := context.WithCancel(ctx) // no deadline, which gRPC would send to the server
	defer cancel()
	defer time.AfterFunc(l.Warm+l.Window+l.Grace, cancel).Stop()
	from := time.Now().Add(l.Warm)
	to := from.Add(l.Window)
	workers := make([]*Worker, l.Workers)
	var running sync.WaitGroup
	for i := range workers {
		workers[i] = &Worker{Index: i, KV: l.Server.KV(i)}
		running.Go(func() { workers[i].work(ctx, to, l.Do) })
	}
	running.Wait()
	for _, w := range workers {
		if !w.nothing.IsZero() && w.nothing.Before(to) {
			to = w.nothing
		}
	}
	return measure(workers, from, to)
}

// measure counts the part of each operation's time that lies in the window: the window's ends cut
// as many operations as there are workers, which is most of them where operations are slow. The
// latencies are those of all operations that overlap the window.
func measure(workers []*Worker, from, to time.Time) Result {
	r := Result{Window: max(0, to.Sub(from))}
	for _, w := range workers {
		r.Add(w.failed)
		for _, s := range w.parts {
			r.Total += s.weight
			r.Operations += s.weight * s.inside(from, to)
		}
		for _, s := range w.operations {
			if s.inside(from, to) > 0 {
				r.Latencies = append(r.Latencies, Milliseconds(s.to.Sub(s.from)))
			}
		}
	}
	return r
}

// inside is the share of the stretch that lies between two instants.
func (s stretch) inside(from, to time.Time) float64 {
	if s.from.After(from) {
		from = s.from
	}
	if s.to.Before(to) {
		to = s.to
	}
	return max(0, to.Sub(from).Seconds()/s.to.Sub(s.from).Seconds())
}
