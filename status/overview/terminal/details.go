package terminal

import (
	"cmp"
	"fmt"
	"strings"
	"text/tabwriter"

	"kineshim/internal/cli/termsafe"
	"kineshim/status/overview"
)

// Details writes what follows the table of machines. Wide adds the internals.
func (t *Text) Details(d overview.Details) {
	var addresses [][]string
	for _, a := range d.Addresses {
		addresses = append(addresses, []string{a.Address, a.On})
	}
	t.table("VIP\tON", addresses)

	if t.Wide {
		var replicas [][]string
		for _, r := range d.Replicas {
			replicas = append(replicas, []string{r.Name, r.Role, r.Health, r.LSN, r.Lag, r.Timeline, r.Lease, r.Gate})
		}
		t.table("NODE\tROLE\tHEALTH\tLSN\tLAG\tTIMELINE\tLEASE\tGATE", replicas)
	}

	t.WriteString("\n")
	t.Lines("now: ", d.Busy)
	t.Lines("", d.Notes...)
	if t.Wide {
		t.Lines("", d.Internals...)
		t.Lines("", d.Backup...)
	}
}

// table writes an empty line and a table, unless it has no rows. Tabs separate the heading's columns.
func (t *Text) table(heading string, rows [][]string) {
	if len(rows) == 0 {
		return
	}

	w := tabwriter.NewWriter(t, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\n"+heading)
	for _, cells := range rows {
		for i, cell := range cells {
			cells[i] = cmp.Or(termsafe.Line(cell), "-")
		}
		fmt.Fprintln(w, strings.Join(cells, "\t"))
	}
	_ = w.Flush() // to a strings.Builder
}
