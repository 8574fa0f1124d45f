package lab

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"strings"
	"sync"
	"time"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// report records what was done to a cluster, and what the cluster did. It is safe for concurrent
// use.
type report struct {
	began time.Time

	mu     sync.Mutex // guards events
	events []event
}

type event struct {
	at   time.Time
	text string
}

func (s *report) Logf(format string, args ...any) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.events = append(s.events, event{time.Now(), fmt.Sprintf(format, args...)})
}

// sampleEvery is the interval at which the nodes' status is polled.
const sampleEvery = 50 * time.Millisecond

// follow polls a data node until ctx is canceled. It logs changes, and records when the gate is
// open.
func (t *Trial) follow(ctx context.Context, node string) {
	last := ""
	for ; ctx.Err() == nil; wait.For(ctx, sampleEvery) {
		asked := time.Now()
		s, err := t.Status(ctx, node)
		if ctx.Err() != nil {
			return
		}
		words := "does not answer"
		if err == nil {
			words = describe(s)
			isOpen := cluster.Self(s).GetGateOpen()
			t.vips.add(fact{node: node}, asked, time.Now(), isOpen)
			t.vips.setServesSolo(node, isOpen && s.GetMode() == proto.ModeSolo)
		}
		if words != last {
			last = words
			t.Logf("%s: %s", node, words)
		}
	}
}

// describe summarizes a node's status, without the values that change constantly.
func describe(s *proto.StatusResponse) string {
	st := cluster.Self(s)
	role := st.GetRole()
	if role == "standby" && st.GetStreaming() {
		role = "standby, streams"
	}
	if st.GetGateOpen() {
		return fmt.Sprintf("serves epoch %d, %s (PostgreSQL %s)", s.GetEpoch(), s.GetMode(), role)
	}
	return fmt.Sprintf("epoch %d of %s, %s; does not serve: %s (PostgreSQL %s)",
		s.GetEpoch(), cmp.Or(s.GetPrimary(), "nobody"), s.GetMode(), st.GetGateReason(), role)
}

// render writes a line for each second, with the clients' statistics, and the events in between.
func (s *report) render(w io.Writer, rec *audit.Recorder) {
	s.mu.Lock()
	defer s.mu.Unlock()
	fmt.Fprintln(w, "   second  clients: requests, errors, longest wait")
	entries, events := rec.Entries(), s.events
	for second := 0; len(events) > 0; second++ {
		end := s.began.Add(time.Duration(second+1) * time.Second)
		fmt.Fprintf(w, "  %7d ", second)
		for _, endpoint := range []string{cluster.A, cluster.B, VIP} {
			m := audit.Measure(entries, endpoint, rec.At(end.Add(-time.Second)), rec.At(end))
			fmt.Fprintf(w, " %s: %4d %4d %6.3f s  ", endpoint, m.Requests,
				audit.Errors(m.ReadErrors)+audit.Errors(m.WriteErrors),
				max(m.LongestRead, m.LongestWrite).Seconds())
		}
		fmt.Fprintln(w)
		for len(events) > 0 && events[0].at.Before(end) {
			fmt.Fprintf(w, "  %7.2f  | %s\n", events[0].at.Sub(s.began).Seconds(), strings.TrimSpace(events[0].text))
			events = events[1:]
		}
	}
}
