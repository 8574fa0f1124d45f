// Package healthtest creates health reports for tests.
package healthtest

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
)

// The texts of the failing condition in Report.
const (
	Summary = "It is broken."
	Detail  = "a part is missing"
	Remedy  = "add the part"
)

// Passed returns an OK condition for each check, for the cluster and for each member.
func Passed(members ...string) health.Report {
	all := health.Report{healthcode.Failover("a", "b", true)}
	for _, check := range healthcode.Checks {
		for _, subject := range append([]string{""}, members...) {
			if check.Scope != healthcode.Occasional && (check.Scope == healthcode.Cluster) == (subject == "") {
				all = append(all, health.Pass(check.Code, subject))
			}
		}
	}
	return all
}

// Datastore returns a report that only says whether the datastore is available, and failover armed.
func Datastore(serving, armed bool) health.Report {
	r := health.Report{health.Pass(health.DatastoreUnavailable, ""), healthcode.Failover("a", "b", armed)}
	if !serving {
		r[0] = health.Fail(health.DatastoreUnavailable, "", nil).Say("DATASTORE UNAVAILABLE")
	}
	if !armed {
		r[1] = r[1].Because(Detail)
	}

	for i := range r {
		r[i].Impact = healthcode.Lookup(r[i].Code).Impact
	}
	return r
}

// Report returns the report of the server a, after one check has been failing for two hours.
func Report(check healthcode.Check) health.Report {
	subject := ""
	if check.Scope == healthcode.EachServer || check.Scope == healthcode.EachMember {
		subject = "a"
	}
	failing := health.Fail(check.Code, subject, nil).Say(Summary).Because(Detail).Do(Remedy)
	own := append(health.Report{failing}, Passed("a", "b", "w")...)
	members := []collector.Member{{Name: "a", Server: true}, {Name: "b", Server: true}, {Name: "w"}}
	collector, now := collector.Collector{Self: "a"}, time.Now()
	collector.Collect(now.Add(-2*time.Hour), own, members)
	r := collector.Collect(now, own, members)
	for i, c := range r {
		if c.Code == healthcode.CheckUnknown && check.Code == c.Code { // the collector makes this one itself
			failing.Impact = c.Impact
			r[i] = failing
		}
	}
	return r
}
