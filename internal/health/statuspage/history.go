package statuspage

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/record"
)

// Entry is one change in the cluster's history. A failover is one entry with its phases.
type Entry struct {
	// At is in Unix milliseconds, by the clock of the machine that recorded it.
	At    int64  `json:"at"`
	Title string `json:"title"`
	// Why is the cause; "" if none was recorded.
	Why string `json:"why,omitempty"`
	// Phases are the steps of a failover, with their times.
	Phases []string `json:"phases,omitempty"`
	// Failover means that a new epoch started, and clients had to wait.
	Failover bool `json:"failover"`
}

// History returns the changes, newest first.
func History(events []record.Event) []Entry {
	all := []Entry{}
	primary, open := "", -1 // open is the failover whose phases follow
	for _, e := range events {
		title, epoch := titleOf(e, primary)
		switch {
		case epoch:
			primary = e.Node
			open = len(all)
		case open >= 0 && e.Kind == record.Timeline:
			all[open].phase("its database accepted writes", e)
			continue
		case open >= 0 && e.Kind == record.Pair:
			all[open].phase("both servers were in sync", e)
			open = -1
			continue
		}
		if title != "" {
			all = append(all, Entry{At: e.AtUnixMilli, Title: title, Why: e.Why, Failover: epoch && e.Kind != record.Init})
		}
	}
	slices.Reverse(all)
	return all
}

// phase adds a step. Its time is by the same clock, because the new primary records both.
func (e *Entry) phase(what string, then record.Event) {
	after := max(0, time.Duration(then.AtUnixMilli-e.At)*time.Millisecond)
	e.Phases = append(e.Phases, fmt.Sprintf("%s after %s", what, roughly(after)))
}

// roughly returns a duration as a person would say it.
func roughly(d time.Duration) string {
	switch {
	case d < 10*time.Second:
		return fmt.Sprintf("%.2g s", max(d, time.Millisecond).Seconds())
	case d < 2*time.Minute:
		return fmt.Sprintf("%.0f s", d.Seconds())
	case d < 2*time.Hour:
		return fmt.Sprintf("%.0f minutes", d.Minutes())
	case d < 48*time.Hour:
		return fmt.Sprintf("%.0f hours", d.Hours())
	}
	return fmt.Sprintf("%.0f days", d.Hours()/24)
}

// titleOf returns what happened, and whether it began an epoch. before is the primary until then.
// The title is "" for what only matters within a failover.
func titleOf(e record.Event, before string) (title string, epoch bool) {
	switch e.Kind {
	case record.Init:
		return e.Node + " created the cluster", true
	case record.Promote:
		if e.Node == before {
			return e.Node + " restarted and is the primary again", true
		}
		return e.Node + " took over", true
	case record.Force:
		return e.Node + " was promoted by force", true
	case record.Migrate:
		return e.Node + " took over, with a new database", true
	case record.Alone:
		return e.Node + " became the only member", true
	case record.Solo:
		return e.Node + " is running without an in-sync standby", false
	case record.Pair:
		return "failover is possible again: " + e.Node + " is in sync", false
	case record.Pause:
		return "automatic failover was paused", false
	case record.Resume:
		return "automatic failover was resumed", false
	case record.Replace:
		return e.Node + " was replaced", false
	case record.Revoke:
		return "the credentials of " + e.Node + " were revoked", false
	case record.Raise:
		return "an upgrade was finished", false
	}
	return "", false
}
