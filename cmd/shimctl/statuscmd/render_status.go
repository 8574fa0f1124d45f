package statuscmd

import (
	"fmt"
	"time"

	"kineshim/cmd/shimctl/internal/render"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/overview"
	"kineshim/status/overview/terminal"
	"kineshim/status/statustext"
)

// renderStatus returns the status as text, for a terminal with that many columns; 0: it isn't one. wide
// adds the internals of replication.
func renderStatus(st *proto.StatusResponse, columns int, wide bool) string {
	t := &terminal.Text{Columns: columns}
	o := statustext.Overview(st, checks.Report(st))
	if columns > 0 && !wide {
		foldDetails(o.Causes)
	}
	t.Overview(o, time.Now())
	t.Details(o.Details, wide)

	if len(o.Causes)+len(o.Notices) > 0 {
		t.Lines("", "To look up a code: shimctl explain CODE")
	}
	seenBy := "As seen by " + render.OrDash(st.GetNode()) + "."
	if !wide {
		seenBy += " For replication details, add --wide."
	}
	t.Lines("", seenBy)
	return t.String()
}

// foldDetails shortens the details of an outage, where the later ones are mostly its symptoms' errors.
func foldDetails(causes []overview.Cause) {
	const kept = 3
	for i, c := range causes {
		if more := len(c.Details) - kept; c.State == overview.Bad && more > 0 {
			causes[i].Details = append(c.Details[:kept], fmt.Sprintf("and %d more: add --wide", more))
		}
	}
}
