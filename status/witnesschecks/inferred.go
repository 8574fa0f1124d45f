package witnesschecks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/dialfailure"
	"kineshim/internal/record"
	"kineshim/raftwitness"
	"kineshim/status/alarm"
)

// leaderSilent is how long a leader may be silent before the witness considers both servers down.
// It is many times the leader lease.
const leaderSilent = 5 * time.Second

// situation is who has which role, and who is in contact.
type situation struct {
	Standby, Witness string
	Serving, Armed   bool
	Unreachable      map[string]bool
}

// situationOf returns what the witness can tell by itself. It exchanges messages with the server that
// leads, and learns from the cluster record whether the other one could take over.
func situationOf(r *record.Record, s raftwitness.Status, self string) situation {
	sit := situation{Witness: self, Unreachable: map[string]bool{}}
	for _, m := range r.Members {
		if m.Role == record.Data && m.Name != r.Primary {
			sit.Standby = m.Name
		}
	}
	led := s.Leader || s.LeaderName != "" && s.LeaderHeard < leaderSilent
	// The primary leads, except for moments. If the standby does, the primary is lost, and the
	// standby is about to take over, or can't.
	standbyLeads := led && s.LeaderName == sit.Standby
	sit.Serving = led && !standbyLeads
	sit.Armed = sit.Serving && r.Paired() && !r.Paused &&
		s.Probes[self].Problem == "" && s.Probes[sit.Standby].Problem == ""
	sit.Unreachable[r.Primary], sit.Unreachable[sit.Standby] = !sit.Serving, !standbyLeads && (!led || r.Solo())
	return sit
}

// Inferred returns what the record and Raft show, if no server reports the state of the datastore. Unless
// both are out of reach, that is only a guess.
func Inferred(r *record.Record, s raftwitness.Status, self string, servers []alarm.Other,
	reports map[string]health.Report) (all []health.Condition) {
	knowsState := func(o alarm.Other) bool {
		return reports[o.Name].Get(health.DatastoreUnavailable, "").Status != health.Unknown
	}
	if slices.ContainsFunc(servers, knowsState) {
		return nil
	}
	if !r.Initialized() {
		return []health.Condition{
			health.Unsure(health.DatastoreUnavailable, "", nil).Say("This witness has not heard from the cluster yet."),
		}
	}
	sit := situationOf(r, s, self)
	datastore, failover := health.Pass(health.DatastoreUnavailable, ""), healthcode.Failover(r.Primary, sit.Standby, sit.Armed)

	me, _ := r.Member(self)
	hearsSite := sit.Serving || slices.ContainsFunc(servers, func(o alarm.Other) bool { return o.Answered })
	if me.Remote() && !hearsSite {
		for _, o := range servers {
			all = append(all, health.Fail(healthcode.MemberUnreachable, o.Name, nil).Say("%s is unreachable.", o.Name))
		}
		return append(all, healthcode.UnreachableSite(self).Because(whyApart(s)...), failover)
	}

	if !sit.Armed {
		failover = failover.Because(whyNotArmed(r, s, sit)...).Do(fmt.Sprintf("on %s: shimctl status", r.Primary))
	}
	if !sit.Serving {
		datastore = health.Fail(health.DatastoreUnavailable, "", nil).Say(
			"DATASTORE UNAVAILABLE, as far as this witness can tell. %s was the last primary.", r.Primary).
			Because(whyApart(s)...)
		for _, o := range servers {
			if o.IsActive() || !sit.Unreachable[o.Name] {
				datastore = datastore.Do(fmt.Sprintf("on %s: shimctl status", o.Name))
			} else {
				all = append(all, healthcode.Unreachable(o.Name, true))
			}
		}

		if len(all) == len(servers) {
			datastore = healthcode.WithoutServers(datastore, r.Primary, sit.Standby)
		} else {
			datastore = healthcode.AsPlan(datastore, "") // only a server knows which last resort it would accept
		}
	}
	if sit.Serving || slices.ContainsFunc(servers, alarm.Other.IsActive) {
		datastore.Unsupported, failover.Unsupported = true, true
		failover.Summary += " This is unconfirmed, because no server reports its state."
	}
	return append(all, datastore, failover)
}

func whyApart(s raftwitness.Status) (all []string) {
	for _, name := range slices.Sorted(maps.Keys(s.Apart)) {
		all = append(all, name+": "+s.Apart[name])
	}
	return all
}

func whyNotArmed(r *record.Record, s raftwitness.Status, sit situation) (all []string) {
	if r.Paused {
		all = append(all, "an operator has paused automatic failover (shimctl resume)")
	}
	if problem := s.Probes[sit.Witness].Problem; problem != "" {
		all = append(all, "this witness can't vote: "+problem)
	}
	if problem := s.Probes[sit.Standby].Problem; problem != "" {
		all = append(all, "the standby "+sit.Standby+" can't be elected: "+problem)
	}
	return all
}

// WithEvidence adds to each unreachable server how the last connection to it has failed.
func WithEvidence(all []health.Condition, self string, failures map[string]dialfailure.Failure) []health.Condition {
	for i, c := range all {
		if c.Code == healthcode.MemberUnreachable {
			all[i] = failures[c.Subject].Explain(c, self, dialfailure.Member{Name: c.Subject, Server: true})
		}
	}
	return all
}
