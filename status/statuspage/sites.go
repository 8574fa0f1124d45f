package statuspage

import (
	"cmp"
	"slices"
	"strings"

	"kineshim/internal/health"
	"kineshim/status/overview"
)

// Site is a cluster's line on the page of a witness that has several.
type Site struct {
	ID string `json:"id"`
	// Name is "" if the site has none.
	Name     string         `json:"name,omitempty"`
	State    overview.State `json:"state"`
	Headline string         `json:"headline"`
	// Cause is that of the worst problem, if there is one.
	Cause string `json:"cause,omitempty"`
	// Since is as in Cluster.
	Since int64 `json:"since,omitempty"`

	worst health.Impact
}

// Show sets the state and the texts from a report.
func (s *Site) Show(r health.Report, f overview.Facts) {
	o := overview.New(r, f)
	s.State, s.Headline = o.State, o.Headline
	s.Since = since(o, f.Now)
	s.worst = r.Worst()

	if len(o.Causes) > 0 {
		s.Cause = o.Causes[0].Summary
	}
	if datastore := r.Get(health.DatastoreUnavailable, ""); datastore.Status == health.Unknown {
		s.Cause = cmp.Or(datastore.Summary, s.Cause)
	}
}

// SortSites puts the worst first, and sorts equal ones by name.
func SortSites(all []Site) {
	order := []overview.State{overview.Bad, overview.Warn, overview.Unknown, overview.Good}
	slices.SortFunc(all, func(a, b Site) int {
		return cmp.Or(
			slices.Index(order, a.State)-slices.Index(order, b.State),
			b.worst.Rank()-a.worst.Rank(),
			strings.Compare(cmp.Or(a.Name, a.ID), cmp.Or(b.Name, b.ID)))
	})
}
