package words

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/observed"
)

// The remedy of an outage is a plan, in this order:
//
//  1. the safe step, which loses nothing
//  2. the remedies of its causes, such as how to check each unreachable machine
//  3. at most one last resort, with its condition and what it loses
//  4. the emergency page
//
// It may be read on any machine, so each step names the members.

var outageWords = table{sentences: []sentence{
	on(serverOutage), on(localOutage), on(splitOutage), on(inferredOutage), on(unreachableSite),
	on(witnessWithoutRecord),
}}

const (
	// emergencyPage is the last step of a plan.
	emergencyPage = "for details and other cases, see docs/recover/emergency.md"
	// NarrowDown is a step that several causes share. It follows the steps of all of them.
	NarrowDown = "to narrow it down, on a server: sudo shimctl doctor"

	// longElection is longer than an election takes on the slowest supported disks.
	longElection = 20 * time.Second
)

// asPlan makes an outage's remedy the safe step of a plan, which the collector completes. lastResort is ""
// if none would be accepted, or if none is needed. It becomes a fallback, unless the remedy has it too.
func asPlan(c health.Condition, lastResort string) health.Condition {
	c.Escalation.IsPlan = true
	c.Escalation.LastResort = lastResort
	return c
}

// EndPlan adds the last steps to a plan that has all the others.
func EndPlan(c health.Condition, isOnlyWay bool) health.Condition {
	if isOnlyWay {
		return c.Do(c.Escalation.LastResort).OrElse(emergencyPage)
	}
	return c.OrElse(c.Escalation.LastResort, emergencyPage)
}

func serverOutage(c health.Condition, p observed.Outage) health.Condition {
	switch {
	case p.Uninitialized:
		c = datastoreUnavailable.say(c, ": this cluster has not been initialized yet.")
	case p.Primary == "":
		c = datastoreUnavailable.say(c, ": %s has not reached a majority since it started.", p.Self)
	default:
		c = datastoreUnavailable.say(c, ": clients get errors. The primary is %s.", p.Primary)
	}
	c = c.Because(p.Reasons...).Do(safeStep(p))

	switch p.SafeStep {
	case observed.AwaitPrimary:
		c = waitBriefly(c)
	case observed.AwaitElection:
		c = c.IfLasting(longElection, "check the disks of all members (dmesg, iostat): an election must write to them")
	case observed.NoSafeStep:
		c = c.Do(lastResortStep(p.LastResort))
	}

	if p.Uninitialized && p.SafeStep != observed.UpgradeServer {
		return c
	}
	return asPlan(c, lastResortStep(p.LastResort))
}

// safeStep returns "" if there is nothing for an operator to do.
func safeStep(p observed.Outage) string {
	const onlyOne = "bring back %s: %s needs it for a majority"

	switch p.SafeStep {
	case observed.AwaitElection:
		return "a majority is running, but has no leader yet. If this persists: sudo shimctl doctor"
	case observed.UpgradeServer:
		return UpgradeRefused(p.Refused)
	case observed.StartNewCluster:
		return "start kineshim on the server where kineshim init was run, and on at least one other member"
	case observed.ReturnWitness:
		return fmt.Sprintf(onlyOne, p.Witness, p.Self)
	case observed.ReturnOther:
		return fmt.Sprintf(onlyOne, p.Other, p.Self)
	case observed.ReturnOtherFirst:
		return fmt.Sprintf("bring back %s: %s. If that is impossible, bring back %s for a majority, and read the "+
			"status again", p.Other, hasEveryWrite(p.Other), p.Witness)
	case observed.ReturnEither:
		return fmt.Sprintf("bring back %s or %s, preferably %[1]s: %[3]s needs one of them for a majority",
			p.Other, p.Witness, p.Self)
	case observed.FixSoloPrimary:
		return fmt.Sprintf("fix what keeps PostgreSQL on %s from starting: %s", p.Primary, hasEveryWrite(p.Primary))
	case observed.ReturnSoloPrimary:
		return fmt.Sprintf("bring back %s: %s", p.Primary, hasEveryWrite(p.Primary))
	case observed.ReturnPrimaryForTransaction:
		return needsPrimary(p.Primary, p.Standby)
	case observed.ReturnPrimaryOrAwaitCheck:
		return fmt.Sprintf("bring back %s, or wait for the check on %s. If that keeps failing, fix its cause",
			p.Primary, p.Standby)
	case observed.ReturnPrimaryOrResume:
		return fmt.Sprintf("bring back %s, or let %s take over: sudo shimctl resume", p.Primary, p.Standby)
	}
	return ""
}

func hasEveryWrite(server string) string {
	return "only " + server + " is guaranteed to have every acknowledged write"
}

func needsPrimary(primary, standby string) string {
	return fmt.Sprintf("bring %s back into service: %s has restarted during a long transaction, "+
		"and can't take over automatically", primary, standby)
}

// lastResortStep returns the step with its condition and its price; "" if there is none.
func lastResortStep(p observed.LastResort) string {
	lost := p.Lost + " is permanently lost"
	if p.AlsoLost != "" {
		lost = fmt.Sprintf("%s and %s are both permanently lost", p.Lost, p.AlsoLost)
	}

	switch p.Kind {
	case observed.ServeAlone: // without --force: the command asks for that itself, after it has shown the loss
		return fmt.Sprintf("only if %s, give up any writes that %s lacks (the command first shows the loss, and how "+
			"to confirm it). On %[2]s: sudo shimctl serve --alone", lost, p.Survivor)
	case observed.PromoteByForce:
		return fmt.Sprintf("only if %s, give up the writes that %s lacks (the command first shows the loss). "+
			"On %[2]s: sudo shimctl promote %[2]s --force", lost, p.Survivor)
	case observed.ReplacePrimary:
		return fmt.Sprintf("only if %s can't be repaired, give up the writes that %s lacks: %s",
			p.Lost, p.Survivor, forceInstead(p))
	case observed.RecoverFromBackup:
		return fmt.Sprintf("only if %s, give up the writes since the last backup, if there is one, and create a new "+
			"cluster with kineshim init --from: see docs/recover/restore.md#recover-on-new-machines", lost)
	}
	return ""
}

// forceInstead returns the commands of ReplacePrimary, without its condition.
func forceInstead(p observed.LastResort) string {
	steps := fmt.Sprintf("stop kineshim on %s, and on %s run shimctl promote %[2]s --force "+
		"(first shows what would be lost)", p.Lost, p.Survivor)
	if p.DownWitness != "" {
		return fmt.Sprintf("bring back %s, %s", p.DownWitness, steps)
	}
	return steps
}

func localOutage(c health.Condition, p observed.LocalOutage) health.Condition {
	stopOther := fmt.Sprintf("if shimctl status on %s shows that it isn't serving either, and that %s is in sync: "+
		"stop kineshim on %[1]s, so that %[2]s can take over", p.Other, p.Self)

	c = datastoreUnavailable.say(c, ": clients get errors on %s. %s may be serving.", p.Self, p.Other)
	return asPlan(c.Because(p.Reasons...).Do(checkLink(p.Self, p.Other), stopOther), "")
}

func splitOutage(c health.Condition, p observed.SplitAdvice) health.Condition {
	return datastoreUnavailable.say(c, ": clients get errors on %s, because the cluster is split.", p.Finder).
		Do(endSplit(p)...)
}

func inferredOutage(c health.Condition, p observed.InferredOutage) health.Condition {
	c = datastoreUnavailable.say(c, ", as far as this witness can tell. %s was the last primary.", p.Primary).
		Because(whyApart(p.Apart)...)
	for _, server := range p.Running {
		c = c.Do(askServer(server))
	}
	if len(p.Running) > 0 { // only a server knows which last resort it would accept
		return asPlan(c, "")
	}

	// The witness's record may be out of date, so it can't promise that one of them is enough.
	c = c.Do(fmt.Sprintf("bring back %s and %s, beginning with %[1]s, which was the last primary",
		p.Primary, p.Standby))
	fromBackup := observed.LastResort{Kind: observed.RecoverFromBackup, Lost: p.Primary, AlsoLost: p.Standby}
	return asPlan(c, lastResortStep(fromBackup))
}

func askServer(name string) string { return "on " + name + ": shimctl status" }

func whyApart(apart map[string]string) (lines []string) {
	for _, name := range slices.Sorted(maps.Keys(apart)) {
		lines = append(lines, name+": "+apart[name])
	}
	return lines
}

func unreachableSite(c health.Condition, p observed.UnreachableSite) health.Condition {
	return siteUnreachable.say(c, ": %s hears neither server.", p.Witness).
		Because("the site has lost its uplink or its power. If it is only the uplink, two running servers "+
			"keep serving, without automatic failover").
		Because(whyApart(p.Apart)...).
		Do("check the site's uplink (router, modem, provider) and its power",
			"if both work, check that the servers are running, and the network and firewall of "+p.Witness).
		OrElse(emergencyPage)
}

func witnessWithoutRecord(c health.Condition, _ observed.WitnessWithoutRecord) health.Condition {
	return c.Say("This witness has not heard from the cluster yet.")
}
