package report

import (
	"fmt"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/failover/state"
	"kineshim/internal/damage"
	pb "kineshim/proto"
)

// The record shows that the standby has every write. It doesn't show that a takeover would work, so
// the standby continuously tests whatever else it would need, and reports what fails. That only
// decides whether the cluster counts as armed: a standby that reports a problem still tries to take
// over. failover/DESIGN.md lists all preconditions.

// The preconditions that a standby tests, as kineshim_takeover_blocked labels them.
const (
	NeedWitnessLink = "witness_link"
	NeedWitnessVote = "witness_vote"
	NeedOwnVote     = "own_vote"
	NeedPostgres    = "postgres"
	NeedWAL         = "wal"
	NeedWALCheck    = pb.NeedWALCheck
	NeedVIP         = pb.NeedVIP
	NeedData        = "data"
	NeedSpace       = "space"
)

// Needs lists them all.
var Needs = []string{
	NeedWitnessLink, NeedWitnessVote, NeedOwnVote, NeedPostgres, NeedWAL, NeedWALCheck, NeedVIP, NeedData, NeedSpace,
}

// unreadyAfter is how long PostgreSQL may fail a check before that is reported. It ignores a single
// slow response, and a new standby that is still replaying the creation of the tables.
const unreadyAfter = 5 * time.Second

// takeoverProblems returns why a takeover by this node would fail, or leave clients without service;
// nil on the primary.
func takeoverProblems(view *datanode.View, vips []*pb.VipState, ports ...string) (problems []*pb.TakeoverProblem) {
	in, rs := &view.In, &view.Raft
	if in.Record.Primary != in.Other {
		return nil
	}
	check := func(fails bool, need, format string, args ...any) {
		if fails {
			problems = append(problems, &pb.TakeoverProblem{Need: need, Why: fmt.Sprintf(format, args...)})
		}
	}
	self := in.Self
	witness, probed := rs.Probes[in.Witness]
	check(!probed, NeedWitnessLink, "the standby %s has not reached %s yet, whose vote it needs", self, in.TheWitness())
	check(probed && !witness.Reachable, NeedWitnessLink,
		"the standby %s can't reach %s, whose vote it needs: %s", self, in.TheWitness(), witness.Problem)
	check(in.Raft.WitnessProblem != "", NeedWitnessVote, "%s", decide.WitnessCannotVote(in))
	check(rs.Probes[self].Problem != "", NeedOwnVote, "the standby %s could not be elected: %s", self,
		rs.Probes[self].Problem)
	if in.Local.Role == decide.Standby {
		silent := state.Since(view.Now, view.Run.ObsAt)
		advice := ""
		if silent > decide.DiagnoseAfter {
			advice = ": check its disk and its log"
		}
		check(silent > unreadyAfter, NeedPostgres, "PostgreSQL on the standby %s doesn't respond%s", self, advice)
		check(state.Since(view.Now, view.Standby.Prepare.Since) > unreadyAfter, NeedPostgres,
			"the standby %s can't open its database: check its log (%v)", self, view.Standby.Prepare.Last)
		check(in.Local.UnverifiedSinceStart, NeedWAL, "the standby %s has not caught up since its restart", self)
		obstacle := view.WALCheckObstacle(view.Now)
		check(obstacle != "", NeedWALCheck, "the standby %s waits: %s", self, obstacle)
		check(dataProblem(view) != "", NeedData, "the standby %s %s", self, dataProblem(view))
	}
	check(view.Disk.Total > 0 && view.Disk.Refused(), NeedSpace,
		"the standby %s would refuse writes, because its disk is nearly full", self)
	for _, v := range vips {
		check(v.Unusable, NeedVIP, "the standby %s could not take the virtual address %s: %s", self, v.Address, v.Problem)
	}
	for _, why := range ports {
		check(true, NeedVIP, "the standby %s could not serve its clients: %s", self, why)
	}
	for _, v := range view.Peer.Last.GetVips() {
		check(pb.FindVIP(vips, v.Address) == nil, NeedVIP,
			"the standby %s is not configured with the virtual address %s: check its vips setting", self, v.Address)
	}
	return problems
}

// dataProblem returns why a standby's data can't be relied on; "" if it can.
func dataProblem(v *datanode.View) string {
	switch t := &v.Run.Table; {
	case v.Postgres.Data.Damage.Scope() > damage.Applications:
		return "has damaged data: " + v.Postgres.Data.Damage.Worst().What
	case t.Check.Last != nil:
		return fmt.Sprintf("can't verify its data: check its log (%v)", t.Check.Last)
	case !v.In.Local.Checked:
		return "is verifying its data"
	case state.Since(v.Now, t.UnloadedSince) > unreadyAfter:
		return "has not loaded its replica"
	}
	return ""
}
