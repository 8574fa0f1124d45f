// Package overview describes backups for an operator: what a destination has, and what a restore
// would change.
package overview

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/internal/bytesize"
)

// Overview is the output of shimctl backup list.
type Overview struct {
	Histories []History `json:"histories"`
	Dumps     []Dump    `json:"dumps"`
	Objects   int       `json:"objects"`
	Bytes     int64     `json:"bytes"`
}

// History has the moments of one history.
type History struct {
	Name     catalog.History `json:"name"`
	Current  bool            `json:"current"`
	Verified time.Time       `json:"verified,omitzero"`
	// Origin says where its data came from, if that is recorded.
	Origin string `json:"origin,omitempty"`
	// K3sVersion is from its newest configuration.
	K3sVersion string   `json:"k3sVersion,omitempty"`
	Periods    []Period `json:"periods"`
	// Problems name missing and damaged objects, as far as that needs no download of the data.
	Problems []string `json:"problems,omitempty"`
}

// Period is a time of which every moment can be restored.
type Period struct {
	From         time.Time `json:"from"`
	To           time.Time `json:"to"`
	FromRevision int64     `json:"fromRevision"`
	ToRevision   int64     `json:"toRevision"`
}

// Dump is a dump of an application database.
type Dump struct {
	Database string          `json:"database"`
	History  catalog.History `json:"history"`
	Time     time.Time       `json:"time"`
	Bytes    int64           `json:"bytes"`
	// Loaded is the outcome of its verification, if it has had one.
	Loaded string `json:"loaded,omitempty"`
}

// Read lists a destination, and checks that the key fits.
func Read(ctx context.Context, a *archive.Archive, current catalog.History) (*Overview, error) {
	c, err := a.List(ctx)
	if err == nil {
		err = a.CheckKey(ctx, c)
	}
	if err != nil {
		return nil, err
	}
	missing, err := replay.MissingSnapshots(ctx, a, c)
	if err != nil {
		return nil, err
	}
	histories := slices.Concat(c, missing).Histories()
	for _, e := range c.Of(catalog.Unreadable) {
		histories = append(histories, e.History)
	}
	if len(histories) == 0 {
		return nil, catalog.ErrEmpty
	}
	o := &Overview{Objects: len(c), Bytes: c.Size(), Dumps: []Dump{}}
	for _, name := range histories {
		h := readHistory(ctx, a, c, name)
		h.Current = name == current
		for _, e := range missing.In(name) {
			h.Problems = append(h.Problems, e.Name()+" is missing")
		}
		o.Histories = append(o.Histories, h)
	}
	for _, name := range c.Databases() {
		for _, e := range c.Dumps(name).ByTime() {
			outcome, _ := c.OutcomeOf(e)
			o.Dumps = append(o.Dumps,
				Dump{Database: name, History: e.History, Time: e.Time, Bytes: e.Size, Loaded: outcome.String()})
		}
	}
	return o, ctx.Err()
}

func readHistory(ctx context.Context, a *archive.Archive, c catalog.Catalog, name catalog.History) History {
	own := c.In(name)
	h := History{Name: name, Verified: own.Of(catalog.Verified).Latest().Time, Periods: []Period{}}
	h.Origin = c.Provenance(name)
	if len(own.Of(catalog.Unreadable)) > 0 {
		h.Problems = append(h.Problems, "its folder can't be read: check the permissions")
	}
	for _, s := range own.Spans() {
		h.Periods = append(h.Periods, Period{s.First.Time, s.Last.Time, s.First.Through, s.Last.Through})
		if err := replay.FindMissing(ctx, a, own, s.Last.Through); err != nil {
			h.Problems = append(h.Problems, err.Error())
		}
	}
	if e, ok := c.ConfigAt(name, time.Time{}); ok {
		if config, err := a.ReadConfig(ctx, e); err != nil {
			h.Problems = append(h.Problems, err.Error())
		} else {
			h.K3sVersion = config.K3sVersion
		}
	}
	return h
}

// Write writes the overview as text.
func (o *Overview) Write(to io.Writer) error {
	w := tabwriter.NewWriter(to, 0, 0, 3, ' ', 0)
	for _, h := range o.Histories {
		fmt.Fprintf(w, "History %s%s\n  FROM\tTO\tREVISIONS\n", h.Name, h.facts())
		for _, p := range h.Periods {
			if p.FromRevision == p.ToRevision && p.From.Equal(p.To) {
				fmt.Fprintf(w, "  %s\t(this moment)\t%d\n", catalog.Format(p.From), p.FromRevision)
			} else {
				fmt.Fprintf(w, "  %s\t%s\t%d to %d\n", catalog.Format(p.From), catalog.Format(p.To),
					p.FromRevision, p.ToRevision)
			}
		}
		if h.Origin != "" {
			fmt.Fprintf(w, "  Origin: %s\n", h.Origin)
		}
		for _, p := range h.Problems {
			fmt.Fprintf(w, "  Warning: %s\n", p)
		}
		fmt.Fprintln(w)
	}
	if len(o.Dumps) > 0 {
		fmt.Fprintln(w, "DATABASE\tDUMPED\tSIZE\tHISTORY\tLOADED")
		for _, d := range o.Dumps {
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s\n", d.Database, catalog.Format(d.Time),
				bytesize.Format(d.Bytes), d.History, cmp.Or(d.Loaded, "-"))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "%d objects, %s. For volumes, see shimctl volumes backups.\n", o.Objects, bytesize.Format(o.Bytes))
	return w.Flush()
}

func (h History) facts() string {
	var facts []string
	if h.Current {
		facts = append(facts, "current")
	}
	if h.K3sVersion != "" {
		facts = append(facts, "k3s "+h.K3sVersion)
	}
	if !h.Verified.IsZero() {
		facts = append(facts, "verified "+catalog.Format(h.Verified))
	}
	if len(facts) == 0 {
		return ""
	}
	return " (" + strings.Join(facts, ", ") + ")"
}
