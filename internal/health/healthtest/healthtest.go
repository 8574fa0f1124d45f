// Package healthtest creates health reports for tests.
package healthtest

import (
	"time"

	"kineshim/internal/health"
)

// The texts of the failing condition in Report.
const (
	Summary = "It is broken."
	Detail  = "a part is missing"
	Remedy  = "add the part"
)

// Passed returns an OK condition for each check, for the cluster and for each member.
func Passed(members ...string) health.Report {
	all := health.Report{health.Failover("a", "b", true)}
	for _, check := range health.Checks {
		for _, subject := range append([]string{""}, members...) {
			if check.Scope != health.Occasional && (check.Scope == health.Cluster) == (subject == "") {
				all = append(all, health.Pass(check.Code, subject))
			}
		}
	}
	return all
}

// Datastore returns a report that only says whether the datastore is available, and failover armed.
func Datastore(serving, armed bool) health.Report {
	r := health.Report{health.Pass(health.DatastoreUnavailable, ""), health.Failover("a", "b", armed)}
	if !serving {
		r[0] = health.Fail(health.DatastoreUnavailable, "", "DATASTORE UNAVAILABLE")
	}
	if !armed {
		r[1] = r[1].Because(Detail)
	}

	for i := range r {
		r[i].Impact = r[i].Code.Check().Impact
	}
	return r
}

// Report returns the report of the server a, after one check has been failing for two hours.
func Report(check health.Check) health.Report {
	subject := ""
	if check.Scope == health.EachServer || check.Scope == health.EachMember {
		subject = "a"
	}
	failing := health.Fail(check.Code, subject, Summary).Because(Detail).Do(Remedy)
	own := append(health.Report{failing}, Passed("a", "b", "w")...)
	members := []health.Member{{Name: "a", Server: true}, {Name: "b", Server: true}, {Name: "w"}}
	collector, now := health.Collector{Self: "a"}, time.Now()
	collector.Collect(now.Add(-2*time.Hour), own, members)
	r := collector.Collect(now, own, members)
	for i, c := range r {
		if c.Code == health.CheckUnknown && check.Code == c.Code { // the collector makes this one itself
			failing.Impact = c.Impact
			r[i] = failing
		}
	}
	return r
}
