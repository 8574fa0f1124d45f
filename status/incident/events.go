package incident

import (
	"fmt"
	"slices"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// EngineRestarted is the code of an event that no check reports.
const EngineRestarted health.Code = "engine_restarted"

// maxEvents is more than a member can cause between two observations.
const maxEvents = 32

// Events has a member's latest actions that are too brief for a check to observe. Each is stored as
// the shortest possible fault, which all releases keep and show. It is safe for concurrent use.
type Events struct {
	mu     sync.Mutex // guards latest, which is replaced and never modified
	latest Log
}

// Add records an event. Its code is one for which isEvent is true.
func (e *Events) Add(code health.Code, subject, summary string, now time.Time) {
	e.mu.Lock()
	defer e.mu.Unlock()

	event := Fault{Code: code, Subject: subject, Summary: summary, From: stamp(now)}
	// A Log would take events at the same time for two observations of one fault.
	for slices.ContainsFunc(e.latest, func(o Fault) bool { return o.key() == event.key() && o.From.Equal(event.From) }) {
		event.From = event.From.Add(Precision)
	}
	event.Until = event.From.Add(Precision)

	kept := e.latest[max(0, len(e.latest)-maxEvents+1):]
	e.latest = append(slices.Clone(kept), event)
}

// Latest returns the events for Log.Merge, which ignores those that it already has.
func (e *Events) Latest() Log {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.latest
}

func (f Fault) isEvent() bool {
	return f.Code == EngineRestarted || f.Code == healthcode.DatabaseDisconnected
}

// events describes the incident's events, with one line for those that are alike.
func (in Incident) events() (lines []string) {
	counts := map[string]int{}
	for _, f := range in {
		if !f.isEvent() {
			continue
		}
		if counts[f.Summary] == 0 {
			lines = append(lines, f.Summary)
		}
		counts[f.Summary]++
	}

	for i, line := range lines {
		if counts[line] > 1 {
			lines[i] = fmt.Sprintf("%s (%d times)", line, counts[line])
		}
	}
	return lines
}
