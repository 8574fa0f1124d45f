package statuspage_test

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/incident"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
	"kineshim/status/statuspage/pagetest"
)

var (
	passed  = healthtest.Passed("a", "b", "w")
	members = []collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true}, {Name: "w"}}
)

// trouble is a set of failing checks, with the title that it leaves in the history, if any.
type trouble struct {
	conditions []health.Condition
	title      string
}

func troubles() []trouble {
	fail := func(code health.Code, subject string) health.Condition {
		return health.Fail(code, subject, nil).Say("It fails.")
	}
	down := func(names ...string) health.Condition {
		c := fail(healthcode.PodsWaiting, "")
		c.Applications = names
		return c
	}
	disarmed := healthtest.Failover(false)

	return []trouble{
		{[]health.Condition{fail(healthcode.MemberUnreachable, "w"), disarmed}, ""},
		{[]health.Condition{fail(healthcode.AlarmsFailing, "b")}, ""},
		{[]health.Condition{fail(health.DatastoreUnavailable, ""), disarmed}, "the datastore was unavailable for %d s"},
		{[]health.Condition{fail(health.WritesStalled, ""), disarmed}, "writes were stalled for %d s"},
		{[]health.Condition{healthtest.UnreachableSite("w"), disarmed}, "the site was unreachable from the witness for %d s"},
		{[]health.Condition{down("shop/db")}, "shop/db was down for %d s"},
		{[]health.Condition{down("shop/till", "shop/web")}, "applications were down for up to %d s"},
		{[]health.Condition{down()}, "applications were down for %d s"}, // an older release names none
		{[]health.Condition{fail(healthcode.DatabasesReadOnly, "a")}, "applications were down for %d s"},
	}
}

// observer is a member that records faults, and shows the page.
type observer struct {
	checker      *pagetest.Checker
	seed         uint64
	now, started time.Time
	collector    *collector.Collector
	past         statuspage.Past
	history      []statuspage.Entry
}

func (o *observer) restart() { o.collector, o.started = &collector.Collector{Self: "a"}, o.now }

// watch checks the page before each update of the journal, which is therefore always behind.
func (o *observer) watch(failing []health.Condition, length time.Duration) {
	const step = 5 * time.Second
	facts := overview.Facts{Primary: "a", Members: []overview.Member{{Name: "a"}, {Name: "b"}, {Name: "w", Witness: true}}}

	for end := o.now.Add(length); o.now.Before(end); o.now = o.now.Add(step) {
		r := o.collector.Collect(o.now, slices.Concat(failing, passed), members)
		facts.Now = o.now

		var c statuspage.Cluster
		c.Show(r, facts)
		o.history = c.ShowHistory(r, o.past, o.now)
		o.checker.Check(fmt.Sprint("seed ", o.seed), c, o.history)

		o.past.Faults = o.past.Faults.Observe(
			incident.Observation{Now: o.now, Started: o.started, Report: r, Record: &record.Record{}})
	}
}

func TestShowHistory_MatchesInjectedOutages(t *testing.T) {
	checker, all := pagetest.New(t), troubles()

	for seed := range uint64(25) {
		random := rand.New(rand.NewPCG(seed, 0))
		o := observer{checker: checker, seed: seed, now: time.Unix(1e9, 0)}
		for _, kind := range record.Kinds() {
			o.past.Events = append(o.past.Events, record.Event{Kind: kind, Node: "a"})
		}
		o.restart()
		o.watch(nil, 35*time.Second)

		var want []statuspage.Entry
		for range 4 {
			one, seconds := all[random.IntN(len(all))], 10*(2+random.IntN(4))
			if one.title != "" {
				want = slices.Insert(want, 0, statuspage.Entry{At: o.now.UnixMilli(), Title: fmt.Sprintf(one.title, seconds)})
			}

			half := time.Duration(seconds) * time.Second / 2
			o.watch(one.conditions, half)
			if random.IntN(2) == 0 {
				o.restart()
			}
			o.watch(one.conditions, half)
			o.watch(nil, 35*time.Second)
		}

		got := slices.DeleteFunc(o.history, func(e statuspage.Entry) bool { return e.Outage == "" })
		if !slices.EqualFunc(got, want, func(a, b statuspage.Entry) bool { return a.At == b.At && a.Title == b.Title }) {
			t.Fatalf("seed %d: outages = %+v\nwant %+v", seed, got, want)
		}
	}

	checker.Applied("an outage leads the history", "a current outage is red", "the past is in the past tense",
		"there is something above")
}

func TestShowHistory_ClaimsOnlyWhatWasObserved(t *testing.T) {
	now := time.Unix(1e9, 0)
	ago := func(seconds int) time.Time { return now.Add(-time.Duration(seconds) * time.Second) }
	outage := incident.Fault{Code: health.DatastoreUnavailable, From: ago(90)}
	lost := func(name string, from, until int) incident.Fault {
		return incident.Fault{
			Code: healthcode.MemberUnreachable, Subject: name, Summary: name + " is unreachable.",
			From: ago(from), Until: ago(until),
		}
	}

	ended := outage
	ended.Until = ago(50)
	afterBoot, cutOff := ended, ended
	afterBoot.Earlier, cutOff.Isolated = true, "w"

	for name, c := range map[string]struct {
		faults incident.Log
		want   string
	}{
		"its end is unknown":   {incident.Log{outage}, "the datastore was unavailable; no recovery is confirmed yet: "},
		"its start is unknown": {incident.Log{afterBoot}, "the datastore was unavailable for at least 40 s: "},
		"only w saw it":        {incident.Log{cutOff, lost("w", 90, 50)}, ""},
		"it has causes": {
			incident.Log{lost("b", 900, 800), lost("w", 600, 50), lost("a", 89, 10), ended, lost("b", 40, 30)},
			"the datastore was unavailable for 40 s: w is unreachable. a is unreachable.",
		},
	} {
		starting := (&collector.Collector{Self: "a"}).Collect(now, nil, members)

		got := ""
		for _, e := range new(statuspage.Cluster).ShowHistory(starting, statuspage.Past{Faults: c.faults}, now) {
			got += e.Title + ": " + e.Why
		}
		if got != c.want {
			t.Errorf("%s: history = %q, want %q", name, got, c.want)
		}
	}
}
