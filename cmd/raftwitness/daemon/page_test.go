package daemon

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/status/alarm"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/overview"
	"kineshim/status/statuspage"
	"kineshim/status/statuspage/pagetest"
	"kineshim/status/witnesschecks"
	"kineshim/status/words"
)

// seen is what the witness shows while the servers answer with these reports; nil: one doesn't answer.
func seen(r *record.Record, s raftwitness.Status, a, b health.Report) statuspage.Cluster {
	reports := map[string]health.Report{"a": a, "b": b}
	members := []collector.Member{{Name: "w"}}
	var servers []alarm.Other
	for _, m := range r.Members[:2] {
		answered := reports[m.Name] != nil
		servers = append(servers, alarm.Other{Member: m, Answered: answered})
		members = append(members, collector.Member{
			Name: m.Name, Server: true, Primary: m.Name == r.Primary, Answered: answered, Report: reports[m.Name],
		})
	}
	inferred := witnesschecks.Inferred(r, s, "w", servers, reports, nil)
	report := (&collector.Collector{Self: "w"}).Collect(time.Now(), inferred, members)
	var c statuspage.Cluster
	c.Show(report.Where(func(c health.Condition) bool { return c.Subject != "w" }), facts(r, "w", time.Now()))
	return c
}

// mute is the report of a server that answers, but knows nothing yet.
var mute = health.Report{}

func TestSeen_TrustsTheServers(t *testing.T) {
	paired := &record.Record{Epoch: 1, Primary: "a", InSync: []string{"a", "b"}, Members: []record.Member{
		{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data}, {Name: "w", Role: record.Witness},
	}}
	s := raftwitness.Status{LeaderName: "a"}
	unarmed := healthtest.Datastore(true, false)
	if c := seen(paired, s, unarmed, unarmed); c.State != overview.Warn || c.Conditions.Armed() ||
		c.Conditions.Why()[0] != healthtest.Detail || c.Overview.IfLost[0].State != overview.Bad {
		t.Errorf("%+v", c)
	}
	if c := seen(paired, s, unarmed, healthtest.Datastore(false, false)); !c.Conditions.Serving() {
		t.Errorf("a standby that is cut off from the primary wins: %s", words.Headline(c.Conditions))
	}
	if c := seen(paired, s, mute, mute); !c.Conditions.Armed() ||
		!strings.Contains(words.Headline(c.Conditions), "unconfirmed") {
		t.Errorf("without reports: %s", words.Headline(c.Conditions))
	}
}

func TestSeen_ShowsPrimary(t *testing.T) {
	solo := &record.Record{Epoch: 1, Primary: "a", InSync: []string{"a"}, Members: []record.Member{
		{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data}, {Name: "w", Role: record.Witness},
	}}
	paired := solo.Clone()
	paired.InSync = []string{"a", "b"}
	const unavailable = "DATASTORE UNAVAILABLE"
	for name, c := range map[string]struct {
		record   *record.Record
		leader   string
		heard    time.Duration
		state    overview.State
		headline string
		do, b    string // what to do, and the datastore of b
	}{
		"armed, but unconfirmed": {&paired, "a", 0, overview.Unknown, "a is the primary", "", "unknown"},
		"solo": {solo, "a", 0, overview.Warn, "a is the primary",
			"on a: shimctl status", "unknown"},
		"both are silent": {solo, "a", time.Minute, overview.Bad,
			unavailable, "on a: systemctl status kineshim", "unreachable"},
		"a is lost, b lacks writes": {solo, "b", 0, overview.Bad, unavailable, "on b: shimctl status", "unknown"},
		"b is about to take over": {&paired, "b", 0, overview.Bad, unavailable,
			"on b: shimctl status", "unknown"},
	} {
		reports := map[string]health.Report{}
		if c.heard == 0 {
			reports[c.leader], reports["b"] = mute, mute
		}
		got := seen(c.record, raftwitness.Status{LeaderName: c.leader, LeaderHeard: c.heard}, reports["a"], reports["b"])
		headline, b := words.Headline(got.Conditions), got.Overview.Machines[1].Datastore.Text
		if got.State != c.state || !strings.HasPrefix(headline, c.headline) ||
			!strings.Contains(strings.Join(got.Conditions.Do(), "; "), c.do) || b != c.b {
			t.Errorf("%s: %s, %q, %q, b %q", name, got.State, headline, got.Conditions.Do(), b)
		}
	}
}

func TestSeen_RemoteWitnessClaimsNoOutage(t *testing.T) {
	r := &record.Record{Epoch: 1, Primary: "a", InSync: []string{"a", "b"}, Members: []record.Member{
		{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data},
		{Name: "w", Role: record.Witness, ServerID: "w-" + record.RemoteMark + "01"},
	}}
	silent := raftwitness.Status{LeaderName: "a", LeaderHeard: time.Minute}

	c := seen(r, silent, nil, nil)
	codes := c.Conditions.Problems().Keys()
	wantCodes := []string{"datastore_unavailable", "member_unreachable (a)", "member_unreachable (b)"}
	if c.State != overview.Bad || c.Conditions.Serving() || !slices.Equal(codes, wantCodes) {
		t.Errorf("state %s, codes %q; want those of a witness on site", c.State, codes)
	}
	if len(c.Overview.Causes) != 1 || !strings.Contains(c.Overview.Causes[0].Do[0], "uplink") {
		t.Errorf("causes = %+v; want one, which begins with the uplink", c.Overview.Causes)
	}

	shown := fmt.Sprint(words.Headline(c.Conditions), c.Conditions.Why(), c.Conditions.Do(), c.Overview)
	outageWords := regexp.MustCompile(`(?i)datastore (is )?unavailable|without the datastore|failed|not serving`)
	if claim := outageWords.FindString(shown); claim != "" {
		t.Errorf("the page says %q: %s", claim, shown)
	}

	outage := healthtest.Datastore(false, false)
	if c := seen(r, silent, nil, outage); !strings.HasPrefix(c.Overview.Headline, "DATASTORE UNAVAILABLE") {
		t.Errorf("headline = %q, although b reports an outage", c.Overview.Headline)
	}
}

func TestSeen_ShowsProbes(t *testing.T) {
	paired := &record.Record{Epoch: 1, Primary: "a", InSync: []string{"a", "b"}, Members: []record.Member{
		{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data}, {Name: "w", Role: record.Witness},
	}}
	type probe = raftwitness.Probe
	for name, c := range map[string]struct{ own, standby probe }{
		"unwritable":  {probe{Problem: "cause"}, probe{Reachable: true}},
		"unreachable": {probe{}, probe{Problem: "cause"}},
	} {
		s := raftwitness.Status{LeaderName: "a", Probes: map[string]probe{"w": c.own, "b": c.standby}}
		got := seen(paired, s, mute, mute)
		why := got.Conditions.Why()
		if got.State != overview.Warn || len(why) != 1 || !strings.HasSuffix(why[0], "cause") {
			t.Errorf("%s: %s, %q", name, got.State, why)
		}
	}
}

func TestSeen_NoPartContradictsAnother(t *testing.T) {
	serving := health.Pass(health.DatastoreUnavailable, "")
	outage := health.Fail(health.DatastoreUnavailable, "", nil).Say("DATASTORE UNAVAILABLE")
	disarmed := healthtest.Failover(false)
	together := []health.Condition{health.Pass(healthcode.MemberUnreachable, "a"),
		health.Pass(healthcode.MemberUnreachable, "b")}
	report := func(own ...health.Condition) health.Report {
		servers := []collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true}}
		return (&collector.Collector{}).Collect(time.Now(), append(own, together...), servers)
	}

	// What a and b answer.
	answers := map[string][2]health.Report{
		"nothing":            {},
		"version 0.1.0":      {mute, mute},
		"only b, in 0.1.0":   {nil, mute},
		"not armed":          {report(serving, disarmed), report(serving, disarmed)},
		"an outage":          {report(outage, disarmed), report(outage, disarmed)},
		"b is lost":          {report(serving, disarmed, healthtest.Unreachable("b", true)), nil},
		"a is lost":          {nil, report(outage, disarmed, healthtest.Unreachable("a", true))},
		"a and b are parted": {report(serving, disarmed, healthtest.Unreachable("b", true)), report(outage, disarmed)},
	}
	leaders := []raftwitness.Status{{}, {LeaderName: "a"}, {LeaderName: "b"}, {LeaderName: "a", LeaderHeard: time.Minute}}

	checker := pagetest.New(t)
	for _, inSync := range [][]string{{"a"}, {"a", "b"}} {
		r := &record.Record{Epoch: 1, Primary: "a", InSync: inSync, Members: []record.Member{
			{Name: "a", Role: record.Data}, {Name: "b", Role: record.Data}, {Name: "w", Role: record.Witness},
		}}
		for name, answer := range answers {
			for _, s := range leaders {
				c := seen(r, s, answer[0], answer[1])
				history := c.ShowHistory(c.Conditions, statuspage.Past{}, time.Now())
				checker.Check(fmt.Sprint(name, inSync, s.LeaderName, s.LeaderHeard), c, history)

				// A solo primary may still wait for its standby, which the servers then show as in sync.
				if strings.Contains(fmt.Sprint(c.Overview.Machines), "not in sync") {
					t.Fatalf("%s: the witness claims that b is not in sync", name)
				}
			}
		}
	}
	checker.Applied("a lost machine has no forecast", "an outage leads the history")
}
