// Package disk monitors the file system of a node's data directory: how much space and how many
// inodes are free, and whether writes succeed.
package disk

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/fsutil"

	"golang.org/x/sys/unix"
)

// The thresholds, in free bytes. The native engine refuses writes (NOSPACE) at two thirds of Low.
// By then the primary role should have moved to the other node, if that one has space.
const (
	// Low is 1/lowShare of the file system, but at least minLow and at most maxLow.
	minLow, maxLow = 96 << 20, 3 << 29
	lowShare       = 40.0 / 3
	// full is when PostgreSQL may stop at any moment: the size of a few of its WAL files.
	full = 32 << 20
)

// lowMark returns the free bytes below which a disk of that size is nearly full.
func lowMark(total int64) int64 {
	return int64(max(minLow, min(float64(total)/lowShare, maxLow)))
}

const (
	// checkEvery is how often the disk is checked and written to.
	checkEvery = 2 * time.Second
	// hungAfter is how long a write may take. On a slow disk that is being flushed, it takes
	// seconds.
	hungAfter = 15 * time.Second
	// probeName is the file in the data directory that is written.
	probeName = "disk-probe"
)

// refused returns the free bytes below which the native engine refuses writes (NOSPACE).
func refused(total int64) int64 { return lowMark(total) / 3 * 2 }

// Look returns the current state of dir's file system, without trying to write.
func Look(dir string) (State, error) {
	r, err := fsutil.SpaceOf(dir)
	if err != nil {
		return State{}, err
	}
	return Of(r), nil
}

// Of returns the state of a disk with the given free space, without any history.
func Of(r fsutil.Usage) State {
	var s State
	s.setUsage(r)
	return s
}

// State is what is known about a disk; the zero State: nothing.
type State struct {
	fsutil.Usage
	// Low: nearly full, in bytes or inodes. It stays set until 1.5 times the threshold is free. Roomy:
	// at least twice the threshold is free.
	Low, Roomy bool
	// Full: PostgreSQL may stop at any moment for lack of space. It stays set as long as Low does.
	Full bool
	// InBytes and InInodes are the parts of Low and Full.
	InBytes, InInodes Scarcity
	// Failing is why writes fail: the disk is read-only, broken or hung; "": they succeed. A full
	// disk is not failing.
	Failing string
}

// Trouble describes the disk's problem; "": there is none.
func (s State) Trouble() string {
	switch {
	case s.Failing != "":
		return "its disk is not writable: " + s.Failing
	case s.InBytes.Full:
		return "its disk is full: " + s.freeBytes()
	case s.InInodes.Full:
		return "its disk is full: " + s.freeInodes() + ": no more files can be created"
	case s.InBytes.Low:
		return "its disk is nearly full: " + s.freeBytes()
	case s.InInodes.Low:
		return "its disk is nearly full: " + s.freeInodes()
	}
	return ""
}

func (s State) freeBytes() string {
	return bytesize.Format(s.Free) + " free of " + bytesize.Format(s.Total)
}

// freeInodes names the command that shows the inodes, because a plain df shows plenty of space.
func (s State) freeInodes() string {
	return fmt.Sprintf("%d inodes free of %d (df -i)", s.FreeInodes, s.Inodes)
}

// Refused reports whether the native engine refuses writes on this disk.
func (s State) Refused() bool {
	return s.Free < refused(s.Total) || s.FreeInodes < s.MinWriteInodes()
}

// LowMark and RefusedMark are how many bytes must be free for the disk not to be Low, and not to be
// Refused.
func (s State) LowMark() int64     { return lowMark(s.Total) }
func (s State) RefusedMark() int64 { return refused(s.Total) }

// Scarcity is the state of bytes or inodes, with hysteresis.
type Scarcity struct{ Low, Full bool }

func (s *Scarcity) see(free, low, full int64) {
	switch {
	case free < low:
		s.Low = true
	case free >= low/2*3:
		s.Low = false
	}
	s.Full = s.Low && (s.Full || free < full)
}

// setUsage updates the state with the free space.
func (s *State) setUsage(r fsutil.Usage) {
	s.Usage = r
	low, lowInodes := lowMark(r.Total), r.LowInodes()
	s.InBytes.see(r.Free, low, full)
	if r.Inodes == 0 {
		s.InInodes = Scarcity{}
	} else {
		s.InInodes.see(r.FreeInodes, lowInodes, fsutil.FullInodes)
	}
	s.Low, s.Full = s.InBytes.Low || s.InInodes.Low, s.InBytes.Full || s.InInodes.Full
	s.Roomy = r.Free >= 2*low && r.FreeInodes >= 2*lowInodes
}

// Watch monitors one disk. State is safe for concurrent use.
type Watch struct {
	// Dir is the data directory, in which the probe file is written. Data is the directory that
	// needs the space; it may be on another file system, or not exist yet.
	Dir, Data string
	// changed is Run's argument.
	changed func(State)

	mu    sync.Mutex // guards what follows
	state State
	// reserve belongs to the running write.
	reserve fsutil.InodeReserve
	// released: the inodes have run out since the last sample, which the released reserve hides.
	released bool
	// began is when the running write began; zero: none is running.
	began time.Time
}

// State returns the last known state.
func (w *Watch) State() State {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.state
}

// Run monitors the disk until ctx is done. It doesn't wait for a write that hangs in the kernel,
// which lasts until the process exits at most. changed, unless nil, is called when the disk's
// problem has changed, and must not block.
func (w *Watch) Run(ctx context.Context, changed func(State)) {
	w.changed = changed
	var following sync.WaitGroup
	defer following.Wait()
	following.Go(func() { w.followUsage(ctx) })
	t := time.NewTicker(checkEvery)
	defer t.Stop()
	wrote := make(chan error, 1)
	w.reserve = fsutil.InodeReserve{Dir: w.Dir, Files: fsutil.DataReserve}
	for {
		if w.begin() {
			go func() {
				// An error shows in the write that follows, or in the free inodes.
				if released, _ := w.reserve.Adjust(); released {
					w.noteRelease()
				}
				wrote <- write(filepath.Join(w.Dir, probeName))
			}()
		}
		// The space is read last: a shortage that has passed must not cause a switchover.
		select {
		case e := <-wrote:
			r, err := w.space()
			w.take(e, true, r, err)
		case <-time.After(checkEvery / 2):
			r, err := w.space()
			w.take(nil, false, r, err)
		case <-ctx.Done():
			return
		}
		select {
		case <-t.C:
		case <-ctx.Done():
			return
		}
	}
}

// begin reports whether to begin a write, that is, whether none is running.
func (w *Watch) begin() bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if !w.began.IsZero() {
		return false
	}
	w.began = time.Now()
	return true
}

func (w *Watch) noteRelease() {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.released = true
}

// take updates the state. done: the write has returned that error.
func (w *Watch) take(wrote error, done bool, r fsutil.Usage, spaceErr error) {
	w.mu.Lock()
	s := w.state
	switch {
	case done && (wrote == nil || errors.Is(wrote, unix.ENOSPC) || errors.Is(wrote, unix.EDQUOT)):
		s.Failing, w.began = "", time.Time{}
	case done:
		s.Failing, w.began = wrote.Error(), time.Time{}
	case time.Since(w.began) > hungAfter:
		s.Failing = fmt.Sprintf("a write has hung for more than %v", hungAfter)
	}
	if spaceErr == nil {
		s.InInodes.Full = s.InInodes.Full || w.released
		w.released = false
		s.setUsage(r)
	}
	changed := troubleKind(s) != troubleKind(w.state)
	w.state = s
	w.mu.Unlock()
	if changed && w.changed != nil {
		w.changed(s)
	}
}

// troubleKind returns what distinguishes states that are worth reporting.
func troubleKind(s State) [5]bool {
	return [5]bool{s.InBytes.Low, s.InBytes.Full, s.InInodes.Low, s.InInodes.Full, s.Failing != ""}
}

// space returns the free space for PostgreSQL's user where the data are.
func (w *Watch) space() (fsutil.Usage, error) {
	r, err := fsutil.SpaceOf(w.Data)
	if errors.Is(err, unix.ENOENT) {
		r, err = fsutil.SpaceOf(w.Dir)
	}
	return r, err
}

// write writes a few bytes to a file and waits until they are on the disk.
func write(path string) (err error) {
	f, err := fsutil.OpenFile(path, os.O_CREATE|os.O_WRONLY, 0o600)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, f.Close()) }()
	if _, err := fmt.Fprintln(f, time.Now().UTC().Format(time.RFC3339)); err != nil {
		return err
	}
	return SyncData(f)
}

// SyncData is f.Sync without the journal commit for the new modification time.
func SyncData(f *os.File) error {
	for {
		err := unix.Fdatasync(int(f.Fd()))
		if err == nil {
			return nil
		}
		if err != unix.EINTR { // a signal is no fault of the disk
			return &os.PathError{Op: "sync", Path: f.Name(), Err: err}
		}
	}
}
