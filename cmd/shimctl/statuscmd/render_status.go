package statuscmd

import (
	"time"

	"kineshim/cmd/shimctl/internal/render"
	"kineshim/proto"
	"kineshim/status/checks"
	"kineshim/status/overview/terminal"
	"kineshim/status/statustext"
)

// renderStatus returns the status as text, for a terminal with that many columns; 0: it isn't one. wide
// adds the internals of replication.
func renderStatus(st *proto.StatusResponse, columns int, wide bool) string {
	t := &terminal.Text{Columns: columns, Wide: wide, SeenBy: st.GetNode()}
	o := statustext.Overview(st, checks.Report(st))
	t.Overview(o, time.Now())
	if t.Shortens(o) {
		return t.String()
	}
	t.Details(o.Details)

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
