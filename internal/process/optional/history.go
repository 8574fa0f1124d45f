package optional

import (
	"encoding/json"
	"time"
)

const (
	// StableAfter is how long a part must run for its crashes to be forgotten. It is measured while the
	// daemon runs, so a step of the wall clock can't hide a crash loop.
	StableAfter = 10 * time.Minute
	// A part is left out for firstPause after its second crash, and for laterPause after each further one.
	firstPause, laterPause = time.Hour, 24 * time.Hour
)

// history is the retry policy, with what it remembers across starts. It does no I/O.
type history struct {
	// Version is the one that has last run.
	Version string `json:"version"`
	// Parts has those that have crashed since they last ran for StableAfter.
	Parts map[string]record `json:"parts"`
}

type record struct {
	Crashes int `json:"crashes"`
	// RetryAt is when the part may run again.
	RetryAt time.Time `json:"retryAt,omitzero"`
}

// parseHistory returns an empty history if the text is missing or damaged.
func parseHistory(text []byte) history {
	var h history
	if json.Unmarshal(text, &h) != nil || h.Parts == nil {
		return history{Parts: map[string]record{}}
	}
	return h
}

func (r record) pause() time.Duration {
	switch {
	case r.Crashes < 2:
		return 0
	case r.Crashes == 2:
		return firstPause
	}
	return laterPause
}

// start updates the history for a start of the daemon. crashed is the part that has ended the
// previous run; "": none.
func (h *history) start(crashed, version string, now time.Time) {
	if crashed != "" {
		r := record{Crashes: max(h.Parts[crashed].Crashes, 0) + 1}
		r.RetryAt = now.Add(r.pause())
		h.Parts[crashed] = r
	}

	for name, r := range h.Parts {
		latest := now.Add(r.pause())
		switch {
		case version != h.Version, r.pause() == 0:
			r.RetryAt = time.Time{}
		case r.RetryAt.After(latest): // the clock was set back
			r.RetryAt = latest
		}
		h.Parts[name] = r
	}
	h.Version = version
}
