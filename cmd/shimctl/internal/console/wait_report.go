package console

import (
	"fmt"
	"io"
	"time"
)

const (
	// A new reason for waiting is printed at most every waitReportEvery, and an unchanged one is
	// repeated every waitRepeatEvery.
	waitReportEvery = 2 * time.Second
	waitRepeatEvery = 30 * time.Second
)

// WaitReport prints the reasons for waiting, at a limited rate. A short wait prints nothing.
type WaitReport struct {
	Out   io.Writer
	Began time.Time
	// last was printed after waiting for lastAfter.
	last      string
	lastAfter time.Duration
}

// Show prints why, unless it is too early for that.
func (r *WaitReport) Show(why string, now time.Time) {
	waited := now.Sub(r.Began)
	if since := waited - r.lastAfter; since < waitReportEvery || why == r.last && since < waitRepeatEvery {
		return
	}
	r.last, r.lastAfter = why, waited
	fmt.Fprintf(r.Out, "waiting (%v): %s\n", waited.Round(time.Second), why)
}
