package witnesschecks

import (
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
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
	Standby        string
	Serving, Armed bool
	Unreachable    map[string]bool
}

// situationOf returns what the witness can tell by itself. It exchanges messages with the server that
// leads, and learns from the cluster record whether the other one could take over.
func situationOf(r *record.Record, s raftwitness.Status, self string) situation {
	sit := situation{Unreachable: map[string]bool{}}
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
	reports map[string]health.Report, dials map[string]dialfailure.Failure) (all []health.Condition) {
	knowsState := func(o alarm.Other) bool {
		return reports[o.Name].Get(health.DatastoreUnavailable, "").Status != health.Unknown
	}
	if slices.ContainsFunc(servers, knowsState) {
		return nil
	}
	if !r.Initialized() {
		return []health.Condition{health.Unsure(health.DatastoreUnavailable, "", observed.WitnessWithoutRecord{})}
	}

	sit := situationOf(r, s, self)
	me, _ := r.Member(self)
	hearsSite := sit.Serving || slices.ContainsFunc(servers, func(o alarm.Other) bool { return o.Answered })
	lostSite := me.Remote() && !hearsSite
	unconfirmed := !lostSite && (sit.Serving || slices.ContainsFunc(servers, alarm.Other.IsActive))

	var running []string
	for _, o := range servers {
		mayRun := sit.Serving || o.IsActive() || !sit.Unreachable[o.Name]
		if mayRun && !lostSite {
			running = append(running, o.Name)
			continue
		}
		dial := observed.Dial{From: self, Address: dials[o.Name].Address, Failure: string(dials[o.Name].Kind)}
		unreachable := observed.Unreachable{WithSite: lostSite, Dial: dial}
		all = append(all, health.Fail(healthcode.MemberUnreachable, o.Name, unreachable))
	}

	datastore := health.FailIf(!sit.Serving, health.DatastoreUnavailable, "",
		observed.InferredOutage{Primary: r.Primary, Standby: sit.Standby, Running: running, Apart: s.Apart})
	if lostSite {
		datastore.Params = observed.UnreachableSite{Witness: self, Apart: s.Apart}
		datastore = datastore.With(healthcode.SiteUnreachable, true)
	}

	failover := health.Fail(health.FailoverNotArmed, "", observed.InferredFailover{
		Primary: r.Primary, Standby: sit.Standby, WithSite: lostSite, Unconfirmed: unconfirmed, Paused: r.Paused,
		WitnessProblem: s.Probes[self].Problem, StandbyProblem: s.Probes[sit.Standby].Problem,
	})
	if sit.Armed {
		failover.Status = health.OK
	}

	datastore.Unsupported, failover.Unsupported = unconfirmed, unconfirmed
	return append(all, datastore, failover)
}
