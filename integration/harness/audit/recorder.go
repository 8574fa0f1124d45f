// Package audit sends a store requests and watches, keeps an append-only record of the responses,
// and checks whether the store kept its guarantees.
package audit

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"slices"
	"sort"
	"sync"
	"time"
)

// line is a line of the file: one when a request begins, another when it ends.
type line struct {
	Begin *Entry `json:"begin,omitempty"`
	End   *Entry `json:"end,omitempty"`
}

// Sight is a client learning of a revision from a watch rather than from a response.
type Sight struct {
	Revision int64
	At       int64 // on the recorder's clock
	By       string
}

// Recorder keeps the record in memory and in an append-only file. It is safe for concurrent use.
type Recorder struct {
	base time.Time

	mu      sync.Mutex // guards what follows
	file    *os.File   // nil: memory only
	enc     *json.Encoder
	entries []*Entry
	sights  []Sight
	err     error // first failure to write the file
}

// NewRecorder starts a record in a new file. An empty path keeps it in memory only.
func NewRecorder(path string) (*Recorder, error) {
	r := &Recorder{base: time.Now()}
	if path == "" {
		return r, nil
	}
	f, err := os.OpenFile(path, os.O_CREATE|os.O_EXCL|os.O_WRONLY|os.O_APPEND, 0o644)
	if err != nil {
		return nil, fmt.Errorf("begin record: %w", err)
	}
	r.file, r.enc = f, json.NewEncoder(f)
	return r, nil
}

// Now is the recorder's clock: nanoseconds since the record began, never 0.
func (r *Recorder) Now() int64 { return r.At(time.Now()) }

// At converts an instant, which must carry a monotonic reading, to the recorder's clock.
func (r *Recorder) At(t time.Time) int64 { return max(1, t.Sub(r.base).Nanoseconds()) }

// begin records that a request starts now. The line is in the file before begin returns, and thus
// before the request is sent.
func (r *Recorder) begin(e Entry) *Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	e.ID, e.Start = int64(len(r.entries)+1), r.Now()
	r.write(line{Begin: &e})
	r.entries = append(r.entries, &e)
	return &e
}

// end records the request with its response. It reads the clock before it waits for the lock,
// because a response counts as known from the moment of its arrival.
func (r *Recorder) end(begun *Entry, answered Entry) Entry {
	answered.End = r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	*begun = answered
	r.write(line{End: begun})
	return answered
}

func (r *Recorder) write(l line) {
	if r.enc != nil && r.err == nil {
		r.err = r.enc.Encode(l)
	}
}

// Entries returns a copy of the record so far.
func (r *Recorder) Entries() []Entry { return r.since(0) }

// since returns a copy of the entries that began at or after an instant.
func (r *Recorder) since(instant int64) []Entry {
	r.mu.Lock()
	defer r.mu.Unlock()
	from := sort.Search(len(r.entries), func(i int) bool { return r.entries[i].Start >= instant })
	out := make([]Entry, 0, len(r.entries)-from)
	for _, e := range r.entries[from:] {
		out = append(out, *e)
	}
	return out
}

// FirstWriteAfter is FirstWriteAfter of the record so far.
func (r *Recorder) FirstWriteAfter(instant int64, endpoint string) (Entry, bool) {
	return FirstWriteAfter(r.since(instant), instant, endpoint)
}

// Saw records that a watch has just delivered a revision. Only the first delivery of each counts.
func (r *Recorder) Saw(revision int64, by string) {
	at := r.Now()
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.sights); n == 0 || revision > r.sights[n-1].Revision {
		r.sights = append(r.sights, Sight{Revision: revision, At: at, By: by})
	}
}

// Sights returns the revisions that watches showed first, in ascending order.
func (r *Recorder) Sights() []Sight {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.sights)
}

// Newest returns the largest revision that a watch has shown, or 0.
func (r *Recorder) Newest() int64 {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.sights) == 0 {
		return 0
	}
	return r.sights[len(r.sights)-1].Revision
}

// Close closes the record and reports whether all of it reached the file.
func (r *Recorder) Close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.file == nil {
		return r.err
	}
	err := errors.Join(r.err, r.file.Close())
	r.file, r.enc = nil, nil
	return err
}
