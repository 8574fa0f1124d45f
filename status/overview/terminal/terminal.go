// Package terminal renders an overview as text, for shimctl and raftwitness.
package terminal

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/internal/cli/termsafe"
	"kineshim/status/overview"
)

// maxApplications limits the list of those with problems, which would push the headline off the screen.
const maxApplications = 8

// Text collects the output.
type Text struct {
	strings.Builder
	// Columns is the terminal's width. With 0, as for a pipe, lines stay whole for grep.
	Columns int
	// Wide keeps an outage from being shortened to one screen.
	Wide bool
	// SeenBy is the server that a shortened outage names as its source; "": none.
	SeenBy string
}

// Lines writes each text that isn't empty, with the label before the first.
func (t *Text) Lines(label string, texts ...string) {
	indent := strings.Repeat(" ", len(label))
	const hanging = "  " // distinguishes a continuation from the next text
	for _, text := range texts {
		if text == "" {
			continue
		}
		text = termsafe.Line(text)
		if t.Columns > 0 && len(label+text) > t.Columns {
			text = strings.Join(wrap(text, t.Columns-len(indent+hanging)), "\n"+indent+hanging)
		}
		fmt.Fprintln(t, label+text)
		label = indent
	}
}

// Overview writes the headline, what to do, the forecasts, the backup and the machines.
func (t *Text) Overview(o overview.Overview, now time.Time) {
	t.Lines("", o.Headline)
	if o.Age > 0 {
		t.Lines("  since ", now.Add(-o.Age).Format("2006-01-02 15:04 MST"))
	}
	if t.Shortens(o) {
		t.shortOutage(o)
		return
	}

	t.causes(o)
	for _, c := range o.Notices {
		t.WriteString("\n")
		t.Cause("note: ", c)
	}
	if len(o.Machines) == 0 { // the members are not known yet
		return
	}
	t.WriteString("\n")
	t.Lines("Applications  ", applications(o)...)
	failover := []string{o.Failover.Text}
	for _, lost := range o.IfLost {
		failover = append(failover, "If "+lost.Machine+" fails: "+lost.Text)
	}
	t.Lines("Failover      ", failover...)
	t.Lines("Backup        ", o.Backup.Text)
	t.Lines("Alarms        ", o.Alarms.Text)
	t.Lines("Updates       ", o.Updates.Text)
	t.machines(o.Machines)
}

// Cause writes a problem, with the remedy first.
func (t *Text) Cause(label string, c overview.Cause) {
	t.Lines(label, c.Summary)
	t.Lines("  do:   ", slices.Concat(c.Do, c.Fallbacks)...)
	t.Lines("  also: ", c.Consequences...)
	t.Lines("  why:  ", c.Details...)
	t.Lines("  code: ", strings.Join(c.Codes, ", "))
}

// applications returns the summary, and a line for each application with a problem of its own.
func applications(o overview.Overview) []string {
	lines := []string{o.Running.Text}
	for _, a := range o.Applications {
		if a.Health.State != overview.Warn { // those that are down are in the plans
			continue
		}
		if len(lines) > maxApplications {
			return append(lines, "for the others: sudo shimctl workloads")
		}
		line := a.Name + ": " + a.Health.Text
		if len(a.On) > 0 {
			line += ", on " + strings.Join(a.On, ", ")
		}
		lines = append(lines, line)
	}
	return lines
}

func (t *Text) machines(machines []overview.Machine) {
	var rows [][]string
	for _, m := range machines {
		rows = append(rows, []string{m.Name, m.Role, m.Datastore.Text, m.K3s.Text, m.Disk.Text, m.Power.Text})
	}
	t.table("MACHINE\tROLE\tDATASTORE\tK3S\tDISK\tPOWER SWITCH", rows)
}
