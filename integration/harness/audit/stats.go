package audit

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"
)

// Stats summarizes what clients experienced in a span of time.
type Stats struct {
	Requests, AcknowledgedWrites, RefusedWrites int
	// Unknown are the puts whose outcome the client doesn't know, by nonce. Deletions are empty
	// strings.
	Unknown []string
	// LongestRead and LongestWrite are measured from the start of a request to its response or
	// error.
	LongestRead, LongestWrite time.Duration
	// LongestGap is the longest time without an acknowledged write.
	LongestGap time.Duration
	// ReadErrors and WriteErrors are errors by gRPC code.
	ReadErrors, WriteErrors map[string]int
}

// Summarize returns the statistics of a record.
func Summarize(entries []Entry) Stats {
	if len(entries) == 0 {
		return Stats{}
	}
	last := int64(0)
	for i := range entries {
		last = max(last, entries[i].End)
	}
	return Measure(entries, "", entries[0].Start, last)
}

// Measure summarizes the requests through the endpoint (any, if empty) that were in flight at any
// time between two instants of the recorder's clock. A request without a response counts as
// finished at the second instant.
func Measure(entries []Entry, endpoint string, from, to int64) Stats {
	s := Stats{ReadErrors: map[string]int{}, WriteErrors: map[string]int{}}
	for i := range entries {
		e := &entries[i]
		end := e.End
		if end == 0 {
			end = max(to, e.Start)
		}
		if e.Start <= to && end >= from && e.through(endpoint) {
			s.count(e, time.Duration(end-e.Start))
		}
	}
	s.LongestGap = LongestPause(entries, from, to, endpoint)
	return s
}

func (e *Entry) through(endpoint string) bool { return endpoint == "" || e.Endpoint == endpoint }

func (s *Stats) count(e *Entry, took time.Duration) {
	s.Requests++
	longest, errors := &s.LongestRead, s.ReadErrors
	if e.Op.Writes() {
		longest, errors = &s.LongestWrite, s.WriteErrors
	}
	*longest = max(*longest, took)
	if e.Code != "" {
		errors[e.Code]++
	}
	switch {
	case e.unknown():
		s.Unknown = append(s.Unknown, e.Nonce)
	case e.Op.Writes() && e.Outcome == Acknowledged:
		s.AcknowledgedWrites++
	case e.Op.Writes():
		s.RefusedWrites++
	}
}

// String formats the statistics as one log line.
func (s Stats) String() string {
	var b strings.Builder
	fmt.Fprintf(&b,
		"%d requests, writes: %d acknowledged, %d refused, %d unknown; longest gap without an acknowledged write %s",
		s.Requests, s.AcknowledgedWrites, s.RefusedWrites, len(s.Unknown), s.LongestGap.Round(time.Millisecond))
	for _, code := range slices.Sorted(maps.Keys(s.WriteErrors)) {
		fmt.Fprintf(&b, "; write errors %s: %d", code, s.WriteErrors[code])
	}
	for _, code := range slices.Sorted(maps.Keys(s.ReadErrors)) {
		fmt.Fprintf(&b, "; read errors %s: %d", code, s.ReadErrors[code])
	}
	return b.String()
}

// Errors is the number of errors, all codes together.
func Errors(byCode map[string]int) int {
	n := 0
	for _, c := range byCode {
		n += c
	}
	return n
}

// LongestPause returns the longest time without an acknowledged write through the endpoint (any, if
// empty) between two instants of the recorder's clock.
func LongestPause(entries []Entry, from, to int64, endpoint string) (longest time.Duration) {
	marks := []int64{from, to}
	for i := range entries {
		e := &entries[i]
		if e.Op.Writes() && e.Outcome == Acknowledged && e.End >= from && e.End <= to && e.through(endpoint) {
			marks = append(marks, e.End)
		}
	}
	slices.Sort(marks)
	for i, mark := range marks[1:] {
		longest = max(longest, time.Duration(mark-marks[i]))
	}
	return longest
}

// FirstWriteAfter returns the write that was acknowledged first, among those that began at or after
// the instant, through the named endpoint (any, if empty).
func FirstWriteAfter(entries []Entry, instant int64, endpoint string) (first Entry, found bool) {
	for i := range entries {
		e := &entries[i]
		if e.Op.Writes() && e.Outcome == Acknowledged && e.Start >= instant && e.through(endpoint) &&
			(!found || e.End < first.End) {
			first, found = *e, true
		}
	}
	return first, found
}

// InFlight counts the writes through the endpoint (any, if empty) that a fault between the two
// instants may have hit: those in flight at any time between them, without a response by the
// second. An error is not a response.
func InFlight(entries []Entry, endpoint string, from, to int64) int {
	n := 0
	for i := range entries {
		e := &entries[i]
		underWay := e.Start <= to && (e.End == 0 || e.End >= from)
		if e.Op.Writes() && e.through(endpoint) && underWay && (e.End == 0 || e.End > to || e.Code != "") {
			n++
		}
	}
	return n
}
