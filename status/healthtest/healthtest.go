// Package healthtest creates health reports for tests.
package healthtest

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/collector"
	"kineshim/status/words"
)

// The texts of the failing condition in Report.
const (
	Summary = "It is broken."
	Detail  = "a part is missing"
	Remedy  = "add the part"
)

// Failover returns FailoverNotArmed for the primary a and the standby b, without a reason or a remedy.
func Failover(armed bool) health.Condition {
	c := health.Fail(health.FailoverNotArmed, "", observed.InferredFailover{Primary: "a", Standby: "b", WithSite: true})
	if armed {
		c.Status = health.OK
	}
	return words.SayOne(c)
}

// Unreachable returns the condition of a member that doesn't answer.
func Unreachable(name string, server bool) health.Condition {
	return words.SayOne(health.Fail(healthcode.MemberUnreachable, name, observed.Unreachable{Witness: !server}))
}

// UnreachableSite returns the outage of a remote witness that hears no server.
func UnreachableSite(witness string) health.Condition {
	c := health.Fail(health.DatastoreUnavailable, "", observed.UnreachableSite{Witness: witness})
	return words.SayOne(c.With(healthcode.SiteUnreachable, true))
}

// FullDisk returns the condition of a member's disk that is nearly full.
func FullDisk(name string) health.Condition {
	c := words.SayOne(health.Fail(healthcode.DiskTrouble, name, observed.FullDisk{}))
	c.Details = nil
	return c
}

// Passed returns an OK condition for each check, for the cluster and for each member.
func Passed(members ...string) health.Report {
	all := health.Report{Failover(true)}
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
	r := health.Report{health.Pass(health.DatastoreUnavailable, ""), Failover(armed)}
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
