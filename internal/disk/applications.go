package disk

import (
	"context"
	"fmt"
	"time"

	"kineshim/internal/bytesize"
	"kineshim/internal/timers"
)

const (
	// minHeadroom is what applications may write in the time that it takes to stop them. On a tiny
	// disk, it is limited to 1/headroomShare.
	minHeadroom, headroomShare = 128 << 20, 7
	// nearBytes is more than they write in checkEvery.
	nearBytes = 2 << 30
	// NearEvery is how often the free space is read while it is NearStop.
	NearEvery = 100 * time.Millisecond
)

// StopMark returns the free bytes below which applications' writes stop, before the disk is Low.
func (s State) StopMark() int64 {
	return s.LowMark() + max(s.LowMark()/2, min(minHeadroom, s.Total/headroomShare))
}

// ResumeMark returns the free bytes at which they resume.
func (s State) ResumeMark() int64 { return s.StopMark() + s.LowMark()/2 }

// NearStop reports whether applications could reach the StopMark within seconds.
func (s State) NearStop() bool { return s.Total > 0 && s.Free < s.StopMark()+nearBytes }

// StopsApplications describes what the disk lacks for applications' writes; "": nothing, or the disk
// is unknown. stopped says whether they are stopped now.
func (s State) StopsApplications(stopped bool) string {
	bytes := s.StopMark()
	inodes := s.LowInodes() / 2 * 3
	if stopped {
		bytes = s.ResumeMark()
		inodes = s.LowInodes() * 2
	}
	switch {
	case s.Total > 0 && s.Free < bytes:
		return fmt.Sprintf("%s; writes resume at %s", s.freeBytes(), bytesize.Format(s.ResumeMark()))
	case s.FreeInodes < inodes:
		return s.freeInodes()
	}
	return ""
}

// followUsage keeps the free space current between two checks, until ctx is done, because the primary
// stops applications for this disk too.
func (w *Watch) followUsage(ctx context.Context) {
	for {
		every := checkEvery
		if w.State().NearStop() {
			every = NearEvery
		}
		if !timers.Sleep(ctx, timers.Align(every)) {
			return
		}
		if usage, err := w.space(); err == nil { // as in take
			w.mu.Lock()
			w.state.Usage = usage
			w.mu.Unlock()
		}
	}
}
