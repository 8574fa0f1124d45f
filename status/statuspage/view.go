// Package statuspage is the web page that shows a cluster's state. A data node shows its own
// cluster, and a witness all those in which it votes. The page is read only.
//
// It links only the standard library and small packages, because the witness has it too.
package statuspage

import (
	"cmp"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/status/overview"
	"kineshim/status/words"
)

// State selects a color and a symbol.
type State = overview.State

const (
	Good    = overview.Good
	Warn    = overview.Warn
	Bad     = overview.Bad
	Unknown = overview.Unknown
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

// Cluster is one cluster as this machine sees it.
type Cluster struct {
	ID string `json:"id"`
	// Site is the cluster's name on a witness; "": none.
	Site     string `json:"site,omitempty"`
	State    State  `json:"state"`
	Headline string `json:"headline"`
	// Overview is all that the page shows in color.
	Overview overview.Overview `json:"overview"`
	// Since is when the cluster entered the headline's state, in Unix milliseconds; 0: not known.
	Since int64 `json:"since,omitempty"`
	// Busy is the operation in progress; "": there is none.
	Busy string `json:"busy,omitempty"`
	// Conditions has all checks, without their ages, which would change the view all the time.
	Conditions health.Report `json:"conditions"`
	// Explanations are only sent to an open page. They cover each code that fails or has no result.
	Explanations []Explanation `json:"explanations,omitempty"`
	// Machines are the two data nodes and the witness, in this order.
	Machines []Machine `json:"machines"`
	Links    []Link    `json:"links"`
	// Addresses are the virtual ones.
	Addresses []Fact `json:"addresses"`
	// IfLost has, for each machine, what happens if it is lost now.
	IfLost []overview.Outcome `json:"ifLost"`
	// Applications has the same for each server's pods, if kineshim moves them.
	Applications []Forecast `json:"applications,omitempty"`
	// Backup describes the backup, if one is configured.
	Backup []Fact `json:"backup,omitempty"`
	// Facts are further details.
	Facts []Fact `json:"facts"`
}

// Show sets all states and texts from a report. Machines must be set before.
func (c *Cluster) Show(r health.Report, f overview.Facts) {
	c.Headline, c.Conditions = words.Headline(r), slices.Clone(r)
	for i := range c.Conditions {
		c.Conditions[i].Age = 0
	}

	o := overview.New(r, f)
	c.Overview = o
	c.State = o.State
	c.IfLost = o.IfLost
	c.Since = cmp.Or(since(o, f.Now), c.Since)
	for _, row := range o.Machines {
		if i := slices.IndexFunc(c.Machines, func(m Machine) bool { return m.Name == row.Name }); i >= 0 {
			c.Machines[i].State = row.Health.State
		}
	}
}

// since returns Cluster.Since. It is rounded, so that the view doesn't change all the time.
func since(o overview.Overview, now time.Time) int64 {
	if o.Age <= 0 {
		return 0
	}
	return now.Add(-o.Age).Truncate(time.Second).UnixMilli()
}

// Forecast is what happens to a server's pods if it is lost now.
type Forecast struct {
	Machine   string `json:"machine"`
	Summary   string `json:"summary"`
	Workloads []Fact `json:"workloads"`
}

// Machine is a member of the cluster.
type Machine struct {
	Name    string `json:"name"`
	Witness bool   `json:"witness"`
	State   State  `json:"state"`
	// Role is a word or two, such as "primary".
	Role   string `json:"role"`
	Health string `json:"health"`
	Facts  []Fact `json:"facts"`
}

// Add adds a fact, unless the value is empty.
func (m *Machine) Add(name, value string) {
	if value != "" {
		m.Facts = append(m.Facts, Fact{name, value})
	}
}

// Fact is a name and its value.
type Fact struct {
	Name  string `json:"name"`
	Value string `json:"value"`
}

// Link is the connection between two machines.
type Link struct {
	From  string `json:"from"`
	To    string `json:"to"`
	State State  `json:"state"`
	Text  string `json:"text"`
}
