package alarm

import (
	"slices"
	"time"

	"kineshim/internal/health"
)

// maxAnnouncements allows for every kind from each member on several channels.
const maxAnnouncements = 120

// announcement is the last alarm of one kind that a member has sent on a channel, with what another member
// needs to close it.
type announcement struct {
	Kind   Kind   `json:"kind"`
	Sender string `json:"sender"`
	// Channel is a target.id; "" if it was stored for a release that had no journal.
	Channel string `json:"channel,omitempty"`
	// At increases with each alarm, even if the sender's clock doesn't.
	At time.Time `json:"at"`
	// Closed means that a closing message was sent, and Received that it went to the same channel.
	Closed   bool `json:"closed,omitempty"`
	Received bool `json:"received,omitempty"`

	// The rest is from the sender's condition.
	From     time.Time            `json:"from"`
	Headline string               `json:"headline,omitempty"`
	Codes    []health.Code        `json:"codes,omitempty"`
	Impact   health.Impact        `json:"impact,omitempty"`
	Fired    map[string]time.Time `json:"fired,omitempty"`
}

func (a announcement) key() [3]string { return [3]string{string(a.Kind), a.Sender, a.Channel} }

func (a announcement) equal(b announcement) bool {
	return a.key() == b.key() && a.At.Equal(b.At) && a.Closed == b.Closed && a.Received == b.Received
}

// awaits reports whether a closing message of a kind would close it. Some kinds are about one member.
func (a announcement) awaits(k Kind, member string) bool {
	return !a.Closed && a.Kind == k && (k.isShared() || a.Sender == member)
}

func (a announcement) condition() condition {
	return condition{From: a.From, Fired: a.Fired, Impact: a.Impact, Facts: Facts{Headline: a.Headline, Codes: a.Codes}}
}

// announcements are sorted by time, and never modified.
type announcements []announcement

func (all announcements) index(like announcement) int {
	return slices.IndexFunc(all, func(a announcement) bool { return a.key() == like.key() })
}

// merge returns the latest state of each, in whatever order they arrive.
func (all announcements) merge(more ...announcement) announcements {
	all = slices.Clone(all)
	for _, a := range more {
		switch i := all.index(a); {
		case !slices.Contains(kinds, a.Kind):
		case i < 0:
			all = append(all, a)
		case a.At.After(all[i].At):
			all[i] = a
		case a.At.Equal(all[i].At):
			all[i].Closed = all[i].Closed || a.Closed
			all[i].Received = all[i].Received || a.Received
		}
	}
	slices.SortStableFunc(all, func(a, b announcement) int { return a.At.Compare(b.At) })
	return all[max(0, len(all)-maxAnnouncements):]
}
