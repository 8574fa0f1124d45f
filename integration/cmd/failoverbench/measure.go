package main

import (
	"slices"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/audit"
)

// What is measured of each kind of client in a round, from the fault until the load ended. Times
// are milliseconds. integration/benchmark/README.md explains them.
const (
	nextWrite      = "next write"
	longestRequest = "longest request"
	readErrors     = "read errors"
	writeErrors    = "write errors"
	inFlight       = "in flight"
	// beyondFlight are the write errors that no write in flight explains.
	beyondFlight = "errors beyond these"
	unknown      = "unknown"
	stored       = "stored"
	readsFailed  = "tries failed: reads"
	writesFailed = "tries failed: writes"
)

var quantities = []string{nextWrite, longestRequest, readErrors, writeErrors, inFlight, beyondFlight, unknown, stored,
	readsFailed, writesFailed}

// span is a round's timing on the recorder's clock.
type span struct {
	fault, struck int64 // before the first signal, after the last
	known         int64 // the loss was noticed
	end           int64 // the load has ended
	kind          kind
}

// noticedWithin is the time after the fault within which the outage starts if the old primary
// lingers. The later pause, in which the cluster pairs again, takes about as long as a quick
// failover but isn't part of it.
const noticedWithin = time.Second

// outage returns how long a client waits for the next acknowledged write. If there is none, it
// lasts until the load's end. If the old primary lingers, it ends with the longest pause between
// acknowledged writes; of a planned one, only that pause counts.
func (s span) outage(entries []audit.Entry, client string) time.Duration {
	from, to := s.outageBetween(entries, client)
	return time.Duration(to - from)
}

// outageBetween returns when the outage starts and ends.
func (s span) outageBetween(entries []audit.Entry, client string) (int64, int64) {
	if !s.kind.lingers {
		if e, ok := audit.FirstWriteAfter(entries, s.struck, client); ok {
			return s.fault, e.End
		}
		return s.fault, s.end
	}
	acknowledged := []int64{s.end}
	for _, e := range entries {
		if e.Op.Writes() && e.Outcome == audit.Acknowledged && e.Endpoint == client && e.End > s.fault && e.End < s.end {
			acknowledged = append(acknowledged, e.End)
		}
	}
	slices.Sort(acknowledged)
	from, to, last := s.fault, s.fault, s.fault
	for _, at := range acknowledged {
		if last > s.fault+int64(noticedWithin) {
			break
		}
		if at-last > to-from {
			from, to = last, at
		}
		last = at
	}
	if s.kind.planned {
		return from, to
	}
	return s.fault, to
}

// hitUntil returns when the last write began that the fault may have hit. A lingering primary is
// hit when it notices. During a switchover, every write must complete.
func (s span) hitUntil() int64 {
	switch {
	case s.kind.planned:
		return s.fault
	case s.kind.lingers:
		return max(s.struck, s.known)
	}
	return s.struck
}

// measure summarizes the experience of one kind of client. nonces are those of all puts in the
// store's history.
func (s span) measure(entries []audit.Entry, client string, nonces map[string]bool) map[string]float64 {
	w := audit.Measure(entries, client, s.fault, s.end)
	failed, hit := audit.Errors(w.WriteErrors), audit.InFlight(entries, client, s.fault, s.hitUntil())
	done := 0
	for _, nonce := range w.Unknown {
		if nonces[nonce] {
			done++
		}
	}
	return map[string]float64{
		nextWrite:      benchmark.Milliseconds(s.outage(entries, client)),
		longestRequest: benchmark.Milliseconds(max(w.LongestRead, w.LongestWrite)),
		readErrors:     float64(audit.Errors(w.ReadErrors)),
		writeErrors:    float64(failed),
		inFlight:       float64(hit),
		beyondFlight:   float64(max(0, failed-hit)),
		unknown:        float64(len(w.Unknown)),
		stored:         float64(done),
	}
}
