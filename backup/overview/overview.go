// Package overview describes backups for an operator: what a destination has, and what a restore
// would change.
package overview

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"text/tabwriter"
	"time"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/backup/replay"
	"kineshim/backup/store"
	"kineshim/internal/bytesize"
)

// Overview is the output of shimctl backup list.
type Overview struct {
	Histories []History `json:"histories"`
	Dumps     []Dump    `json:"dumps"`
	Objects   int       `json:"objects"`
	Bytes     int64     `json:"bytes"`
	// Archived counts the objects in a storage class that can't be read.
	Archived int `json:"archived,omitempty"`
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
	// Archived counts its snapshots and changes that are archived.
	Archived int `json:"archived,omitempty"`
}

// Dump is a dump of an application database.
type Dump struct {
	Database string          `json:"database"`
	History  catalog.History `json:"history"`
	Time     time.Time       `json:"time"`
	Bytes    int64           `json:"bytes"`
	// Loaded is the outcome of its verification, if it has had one.
	Loaded   string `json:"loaded,omitempty"`
	Archived bool   `json:"archived,omitempty"`
}

// Read lists a destination, and checks that the key fits.
func Read(ctx context.Context, a *archive.Archive, current catalog.History) (*Overview, error) {
	c, archived, err := a.ListWithArchived(ctx)
	if err != nil {
		return nil, err
	}
	if err := a.CheckKey(ctx, c); err != nil && !errors.Is(err, store.ErrArchived) {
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
	o := &Overview{Objects: len(c), Bytes: c.Size(), Dumps: []Dump{}, Archived: len(archived)}
	for _, name := range histories {
		h := readHistory(ctx, a, c, name)
		h.countArchived(archived.In(name))
		h.Current = name == current
		for _, e := range missing.In(name) {
			h.Problems = append(h.Problems, e.Name()+" is missing")
		}
		o.Histories = append(o.Histories, h)
	}
	for _, name := range c.Databases() {
		archivedDumps := archived.Dumps(name)
		for _, e := range c.Dumps(name).ByTime() {
			outcome, _ := c.OutcomeOf(e)
			o.Dumps = append(o.Dumps, Dump{
				Database: name, History: e.History, Time: e.Time, Bytes: e.Size, Loaded: outcome.String(),
				Archived: slices.Contains(archivedDumps, e),
			})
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
		h.Periods = append(h.Periods,
			Period{From: s.First.Time, To: s.Last.Time, FromRevision: s.First.Through, ToRevision: s.Last.Through})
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

func (h History) countArchived(archived catalog.Catalog) {
	for _, e := range slices.Concat(archived.Of(catalog.Snapshot), archived.Of(catalog.Changes)) {
		for i, p := range h.Periods {
			// Changes that end at the first snapshot precede the period.
			isInside := e.Through > p.FromRevision || (e.Kind == catalog.Snapshot && e.Through == p.FromRevision)
			if isInside && e.Through <= p.ToRevision {
				h.Periods[i].Archived++
			}
		}
	}
}

// Write writes the overview as text.
func (o *Overview) Write(to io.Writer) error {
	w := tabwriter.NewWriter(to, 0, 0, 3, ' ', 0)
	for _, h := range o.Histories {
		fmt.Fprintf(w, "History %s%s\n  FROM\tTO\tREVISIONS\n", h.Name, h.facts())
		for _, p := range h.Periods {
			if p.FromRevision == p.ToRevision && p.From.Equal(p.To) {
				fmt.Fprintf(w, "  %s\t(this moment)\t%d%s\n", catalog.Format(p.From), p.FromRevision,
					noteIf(p.Archived > 0, "archived"))
			} else {
				fmt.Fprintf(w, "  %s\t%s\t%d to %d%s\n", catalog.Format(p.From), catalog.Format(p.To),
					p.FromRevision, p.ToRevision, noteIf(p.Archived > 0, "has archived objects"))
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
			fmt.Fprintf(w, "%s\t%s\t%s\t%s\t%s%s\n", d.Database, catalog.Format(d.Time),
				bytesize.Format(d.Bytes), d.History, cmp.Or(d.Loaded, "-"), noteIf(d.Archived, "archived"))
		}
		fmt.Fprintln(w)
	}
	fmt.Fprintf(w, "%d objects, %s. For volumes, see shimctl volumes backups.\n", o.Objects, bytesize.Format(o.Bytes))
	if o.Archived > 0 {
		fmt.Fprintf(w, "%d of them are archived. If a restore needs those, first restore them with the provider's tools.\n",
			o.Archived)
	}
	return w.Flush()
}

func noteIf(applies bool, note string) string {
	if !applies {
		return ""
	}
	return " (" + note + ")"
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
