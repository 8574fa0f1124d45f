package members

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
)

// reportOwner is node1, with a real collector.
type reportOwner struct {
	collector *collector.Collector
	now       time.Time
	own       []health.Condition
	otherAge  time.Duration
}

func newReportOwner() *reportOwner {
	return &reportOwner{collector: &collector.Collector{Self: "node1"}, now: time.Unix(1e9, 0), own: []health.Condition{
		health.Pass(health.DatastoreUnavailable, ""), health.Pass(health.FailoverNotArmed, ""),
		health.Pass(healthcode.DiskTrouble, "node1"), health.Pass(healthcode.MemberUnreachable, "node2"),
		health.Pass(healthcode.BackupBehind, ""),
	}}
}

func (o *reportOwner) reportAfter(d time.Duration) health.Report {
	o.now = o.now.Add(d)
	return o.collector.Collect(o.now, o.own, []collector.Member{
		{Name: "node1", Server: true, Primary: true},
		{Name: "node2", Server: true, Answered: true, Age: o.otherAge, Report: health.Report{healthtest.FullDisk("node2")}},
	})
}

func (o *reportOwner) change(rnd *rand.Rand) {
	c := &o.own[rnd.IntN(len(o.own))]
	switch rnd.IntN(7) {
	case 0:
		*c = health.Pass(c.Code, c.Subject)
	case 1:
		*c = health.Unsure(c.Code, c.Subject, nil)
	case 2:
		*c = health.Fail(c.Code, c.Subject, nil).Say("It fails.").Wait("wait", "restart it", "")
	case 3:
		c.Details = []string{fmt.Sprint("<cause>\n", rnd.IntN(2))}
	case 4:
		c.At = o.now
	case 5: // a change that is over before the next poll, so that only the age shows it
		before := *c
		*c = health.Fail(c.Code, c.Subject, nil).Say("It fails briefly.")
		o.reportAfter(time.Second)
		*c = before
	case 6: // a restart
		o.collector = &collector.Collector{Self: "node1"}
	}
	o.reportAfter(time.Second)
}

func TestExchange_CallerHasWhatAFullReportWouldSay(t *testing.T) {
	var unchanged int
	for seed := range uint64(4) {
		rnd, owner := rand.New(rand.NewPCG(seed, 0)), newReportOwner()
		var known knownReport
		for step := range 100 {
			if rnd.IntN(3) == 0 {
				owner.change(rnd)
			}
			report := owner.reportAfter(time.Duration(rnd.Int64N(int64(20 * time.Second))))
			full := report.Encode("node1")

			answer := EncodeReport(report, "node1", known.query())
			if rnd.IntN(10) == 0 { // the answer is lost
				continue
			}
			if len(answer) < len(full)/10 {
				unchanged++
			}

			got, next, err := known.decode(answer)
			want, _ := health.Decode(full)
			if err != nil || !reflect.DeepEqual(got, want) {
				t.Fatalf("seed %d, step %d: decode() = %v, %v; want %v", seed, step, got, err, want)
			}
			known = next
		}
	}

	if unchanged < 100 {
		t.Errorf("only %d answers were short", unchanged)
	}
}

func TestExchange_TimeAloneChangesNothing(t *testing.T) {
	owner := newReportOwner()
	owner.reportAfter(0)
	owner.own[2] = healthtest.FullDisk("node1")
	owner.reportAfter(time.Minute)
	_, known, err := knownReport{}.decode(EncodeReport(owner.reportAfter(time.Second), "node1", noDigest))
	if err != nil {
		t.Fatal(err)
	}

	owner.otherAge = time.Hour
	if answer := EncodeReport(owner.reportAfter(pollEvery), "node1", known.query()); len(answer) > 100 {
		t.Errorf("the answer has %d bytes; want at most 100", len(answer))
	}
}

func TestExchange_InvalidAnswerDropsTheKnownReport(t *testing.T) {
	known := knownReport{"abc", health.Report{healthtest.FullDisk("node1")}}
	for _, answer := range []string{
		``, `[`, `null`, `{}`, `{"digest":"other"}`, `{"digest":"abc","report":7}`,
		`{"report":[],"digest":"` + strings.Repeat("x", 3000) + `"}`,
	} {
		if got, next, err := known.decode([]byte(answer)); err == nil || next.query() != noDigest {
			t.Errorf("decode(%.40q) = %v, %v, %v; want an error, and no known report", answer, got, next, err)
		}
	}
}
