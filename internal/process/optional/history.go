package optional

import (
	"encoding/json"
	"maps"
	"slices"
	"time"
)

const (
	// StableAfter is how long a part must run for its crashes to be forgotten. It is measured while the
	// daemon runs, so a step of the wall clock can't hide a crash loop.
	StableAfter = 10 * time.Minute
	// A part is left out for firstPause after its second crash, and for laterPause after each further one.
	firstPause, laterPause = time.Hour, 24 * time.Hour
	// crashesToLeaveOut is how often a part must crash to be left out.
	crashesToLeaveOut = 2
	// All parts are suspects after crashesToSuspect crashes of unknown cause within crashWindow.
	crashesToSuspect, crashWindow = 3, 10 * time.Minute
)

// history decides which parts a start leaves out, and is what it remembers for that. It does no I/O.
type history struct {
	// Version is the one that has last run.
	Version string `json:"version"`
	// Parts has those that have crashed, or were suspects, since they last ran for StableAfter.
	Parts map[string]record `json:"parts"`
	// Retrying is the part that is being retried. A crash of unknown cause counts against it.
	Retrying string `json:"retrying,omitempty"`
	// Unattributed has the times of the starts that followed the latest crashes of unknown cause.
	Unattributed []time.Time `json:"unattributed,omitempty"`
	// Without is which parts those crashes have left out, until one of them is retried.
	Without scope `json:"without,omitempty"`
}

// scope is a selection of parts.
type scope string

const (
	allButFirst scope = "all but the first"
	allParts    scope = "all"
)

type record struct {
	Crashes int `json:"crashes"`
	// RetryAt is the earliest time of a retry; zero: at once.
	RetryAt time.Time `json:"retryAt,omitzero"`
	// Suspect means that no trace has named the part.
	Suspect bool `json:"suspect,omitempty"`
}

// parseHistory returns an empty history if the text is missing or damaged.
func parseHistory(text []byte) history {
	var h history
	if json.Unmarshal(text, &h) != nil || h.Parts == nil {
		return history{Parts: map[string]record{}}
	}
	return h
}

func (r record) isLeftOut() bool { return r.Crashes >= crashesToLeaveOut }

func (r record) pause() time.Duration {
	switch {
	case !r.isLeftOut():
		return 0
	case r.Crashes == crashesToLeaveOut:
		return firstPause
	}
	return laterPause
}

// start updates the history for a start of the daemon, whose parts have the names.
func (h *history) start(last ending, names []string, version string, now time.Time) {
	retried := h.Retrying
	h.Retrying = ""

	switch {
	case last.part != "":
		h.blame(last.part, record{Crashes: h.Parts[last.part].Crashes}, now)
	case last.crashed && retried != "":
		h.blame(retried, h.Parts[retried], now)
	case last.crashed:
		h.noteUnattributed(names, now)
	}

	for name, r := range h.Parts {
		latest := now.Add(r.pause())
		switch {
		case version != h.Version, !r.isLeftOut():
			r.RetryAt = time.Time{}
		case r.RetryAt.After(latest): // the clock was set back
			r.RetryAt = latest
		}
		h.Parts[name] = r
	}
	h.Version = version
}

// blame stores the part's record, with one more crash.
func (h *history) blame(name string, r record, now time.Time) {
	r.Crashes = max(r.Crashes, 0) + 1
	r.RetryAt = now.Add(r.pause())
	h.Parts[name] = r
}

// noteUnattributed takes in a crash of unknown cause. If the suspects turn out to be innocent, the count
// begins again, so that a bug of the core can't hide one in a part for long.
func (h *history) noteUnattributed(names []string, now time.Time) {
	isRecent := func(at time.Time) bool { return now.Sub(at).Abs() <= crashWindow }
	h.Unattributed = slices.DeleteFunc(h.Unattributed, func(at time.Time) bool { return !isRecent(at) })
	continues := len(h.Unattributed) > 0
	h.Unattributed = append(h.Unattributed, now)

	switch {
	case h.Without == allButFirst && continues:
		h.suspect(names, now)
		h.Without = allParts
	case h.Without != "":
		maps.DeleteFunc(h.Parts, func(_ string, r record) bool { return r.Suspect })
		h.Unattributed, h.Without = nil, ""
	case len(h.Unattributed) >= crashesToSuspect:
		h.suspect(names[1:], now)
		h.Without = allButFirst
	}
}

// suspect leaves the parts out. The retry of one that is left out already is postponed, because the next
// crash must show whether the daemon crashes without all of them.
func (h *history) suspect(names []string, now time.Time) {
	earliest := now.Add(firstPause)
	for _, name := range names {
		r := h.Parts[name]
		if !r.isLeftOut() {
			r = record{Crashes: crashesToLeaveOut, Suspect: true}
		}
		if r.RetryAt.Before(earliest) {
			r.RetryAt = earliest
		}
		h.Parts[name] = r
	}
}
