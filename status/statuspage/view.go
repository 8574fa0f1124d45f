// Package statuspage is the web page that shows a cluster's state. A data node shows its own
// cluster, and a witness all those in which it votes. The page is read only.
//
// It links only the standard library and small packages, because the witness has it too.
package statuspage

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/status/overview"
)

// View is what the page shows. All texts are plain text.
type View struct {
	// Node is the machine that answers, and Version what it runs.
	Node    string `json:"node"`
	Version string `json:"version"`
	// Clusters are one on a data node, and any number on a witness.
	Clusters []Cluster `json:"clusters"`
	// Shared means that this is a witness of several clusters. Sites has a line for each, the worst first.
	// An open page gets either those lines or one cluster.
	Shared bool   `json:"shared,omitempty"`
	Sites  []Site `json:"sites,omitempty"`
	// Plots means that plots.json is available.
	Plots bool `json:"plots"`
}

// Cluster is one cluster as this machine sees it. After an upgrade, raftwitness status reads it from the
// witness of the previous release, and after a rollback from that of the next one.
type Cluster struct {
	ID string `json:"id"`
	// Site is the cluster's name on a witness; "": none.
	Site string `json:"site,omitempty"`
	// State is that of the overview. raftwitness status --check of 0.7.0 reads it here.
	State    overview.State    `json:"state"`
	Overview overview.Overview `json:"overview"`
	// Since is when the cluster entered the headline's state, in Unix milliseconds; 0: not known.
	Since int64 `json:"since,omitempty"`
	// Conditions has all checks, without their ages, which would change the view all the time.
	Conditions health.Report `json:"conditions"`
	// Explanations are only sent to an open page. They cover each code that fails or has no result.
	Explanations []Explanation `json:"explanations,omitempty"`
}

// Show sets all states and texts from a report.
func (c *Cluster) Show(r health.Report, f overview.Facts) {
	c.Overview = overview.New(r, f)
	c.State = c.Overview.State
	c.Since = since(c.Overview, f.Now)

	c.Conditions = slices.Clone(r)
	for i := range c.Conditions {
		c.Conditions[i].Age = 0
	}
}

// since returns Cluster.Since. It is rounded, so that the view doesn't change all the time.
func since(o overview.Overview, now time.Time) int64 {
	if o.Age <= 0 {
		return 0
	}
	return now.Add(-o.Age).Truncate(time.Second).UnixMilli()
}
