package workloadscmd

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"time"

	"kineshim/internal/health/appstatus"
)

// maxNameWidth keeps one long name from widening all rows beyond 80 columns.
const maxNameWidth = 34

// renderApplications prints a row for each, with its reasons and volumes below it.
func renderApplications(out io.Writer, all appstatus.Applications, now time.Time) {
	fmt.Fprintln(out, "Applications:", all.Summary())
	if len(all.Rows) == 0 {
		return
	}
	heading := "IF THAT FAILS"
	if slices.ContainsFunc(all.Rows, func(a appstatus.Application) bool { return a.Plan != "" }) {
		heading = "PLAN, OR IF THAT FAILS"
	}
	rows := [][4]string{{"APPLICATION", "STATE", "ON", heading}}
	for _, a := range all.Rows {
		state := string(a.State)
		if a.State == appstatus.AppUp && a.Ready < a.Wanted {
			state += fmt.Sprintf(" %d/%d", a.Ready, a.Wanted)
		}
		on := cmp.Or(strings.Join(a.On, ","), "-")
		rows = append(rows, [4]string{a.Name, state, on, cmp.Or(a.Plan, a.IfFails, "-")})
	}
	var widths [3]int
	for _, row := range rows {
		for i := range widths {
			widths[i] = min(maxNameWidth, max(widths[i], len(row[i])))
		}
	}
	printRow := func(row [4]string) {
		fmt.Fprintf(out, "%-*s  %-*s  %-*s  %s\n", widths[0], row[0], widths[1], row[1], widths[2], row[2], row[3])
	}
	fmt.Fprintln(out)
	printRow(rows[0])
	for i, a := range all.Rows {
		printRow(rows[i+1])
		for _, why := range a.Why {
			fmt.Fprintln(out, "  "+why)
		}
		for _, v := range a.Volumes {
			fmt.Fprintf(out, "  volume %s on %s: %s\n", v.Name, cmp.Or(strings.Join(v.On, ", "), "unknown storage"),
				v.Backup(now))
		}
		for _, step := range a.Do {
			fmt.Fprintln(out, "  only this one: "+step)
		}
	}
}
