package statuspage

import (
	"fmt"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/record"
	"kineshim/status/incident"
)

// Entry is a change of the cluster record, or an outage. A failover is one entry with its phases.
type Entry struct {
	// At is in Unix milliseconds, by the clock of the machine that recorded it.
	At    int64  `json:"at"`
	Title string `json:"title"`
	// Why is the cause; "" if none was recorded.
	Why string `json:"why,omitempty"`
	// Phases are the steps of a failover, or the applications of an outage, with their times.
	Phases []string `json:"phases,omitempty"`
	// Failover means that a new epoch started, and clients had to wait.
	Failover bool `json:"failover"`
	// Outage is "" for a change of the record.
	Outage OutageState `json:"outage,omitempty"`
}

// OutageState says whether an outage has ended.
type OutageState string

const (
	OutageOver    OutageState = "over"
	OutageCurrent OutageState = "current"
	// OutageUnconfirmed means that this member sees neither the outage nor a recovery.
	OutageUnconfirmed OutageState = "unconfirmed"
)

// Past is what a member remembers about its cluster.
type Past struct {
	Events []record.Event
	Faults incident.Log
}

// ShowHistory returns the current outages, and then all other entries, newest first. During an
// outage, it also sets Since to the recorded start, which a restart doesn't reset. Show must be
// called before, with the same report.
func (c *Cluster) ShowHistory(r health.Report, past Past, now time.Time) []Entry {
	all := changes(past.Events)
	var current []Entry

	for _, o := range slices.Backward(past.Faults.Outages(r, now)) {
		if o.Status != health.Failing {
			all = insertByTime(all, outageEntry(o))
			continue
		}

		current = append(current, outageEntry(o))
		if o.Impact == r.Worst() {
			c.Since = o.From().UnixMilli()
		}
	}

	return slices.Insert(all, 0, current...)
}

// insertByTime doesn't sort, because the record's order is right even if a proposer's clock was wrong.
func insertByTime(newestFirst []Entry, e Entry) []Entry {
	i := slices.IndexFunc(newestFirst, func(other Entry) bool { return other.At < e.At })
	if i < 0 {
		return append(newestFirst, e)
	}
	return slices.Insert(newestFirst, i, e)
}

// changes returns the record's events, newest first.
func changes(events []record.Event) []Entry {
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
			all[open].phase(e.Node+" was ready to take over", e)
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
//
// A title is in the past tense, and claims no more than the record does. A solo primary may still wait
// for its standby, as while the witness is down. Pairing doesn't end a pause.
func titleOf(e record.Event, before string) (title string, epoch bool) {
	switch e.Kind {
	case record.Init:
		return e.Node + " created the cluster", true
	case record.Promote:
		if e.Node == before {
			return e.Node + " restarted and became the primary again", true
		}
		return e.Node + " took over", true
	case record.Force:
		return e.Node + " was promoted by force", true
	case record.Migrate:
		return e.Node + " took over, with a new database", true
	case record.Alone:
		return e.Node + " became the only member", true
	case record.Solo:
		return "automatic failover was disarmed", false
	case record.Pair:
		return e.Node + " was ready to take over again", false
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
