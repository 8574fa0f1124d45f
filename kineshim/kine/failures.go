package kine

import (
	"sync"
	"sync/atomic"
)

// dbFailures counts failures between kine and its database. kine mistakes some for results, such as
// a truncated list, so callers compare the count before and after a call. The zero value is ready to use.
type dbFailures struct {
	n atomic.Uint64

	mu      sync.Mutex // guards the fields below, and orders them with n
	last    string
	changed chan struct{}
}

// add counts one failure. Call it before the failure can affect kine.
func (f *dbFailures) add(what string) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.n.Add(1)
	f.last = what
	if f.changed != nil {
		close(f.changed)
		f.changed = nil
	}
}

// count returns the number of failures so far.
func (f *dbFailures) count() uint64 { return f.n.Load() }

// why returns the last failure, for messages; "" if there was none.
func (f *dbFailures) why() string {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.last
}

// watch returns the count and a channel that is closed by the next failure after it.
func (f *dbFailures) watch() (uint64, <-chan struct{}) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.changed == nil {
		f.changed = make(chan struct{})
	}
	return f.n.Load(), f.changed
}
