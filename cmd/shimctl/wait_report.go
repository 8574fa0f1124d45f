package main

import (
	"fmt"
	"io"
	"time"
)

// waitReport prints the reasons for waiting, at a limited rate. A short wait prints nothing.
type waitReport struct {
	out   io.Writer
	began time.Time
	// last was printed after waiting for lastAfter.
	last      string
	lastAfter time.Duration
}

func (r *waitReport) show(why string, now time.Time) {
	waited := now.Sub(r.began)
	if since := waited - r.lastAfter; since < waitReportEvery || why == r.last && since < waitRepeatEvery {
		return
	}
	r.last, r.lastAfter = why, waited
	fmt.Fprintf(r.out, "waiting (%v): %s\n", waited.Round(time.Second), why)
}
