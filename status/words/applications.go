package words

import (
	"fmt"
	"slices"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
)

// maxFailedMoves keeps their steps within the ten that another member accepts.
const maxFailedMoves = 3

func startingPods(c health.Condition, p observed.StartingPods) health.Condition {
	return c.Say("These applications are starting: %s.", someOf(p.Workloads))
}

func withoutPods(c health.Condition, o observed.PodOutage) health.Condition {
	return c.Because("no pod is ready of " + someOf(o.Workloads))
}

// withOwnReports adds what the servers that answer say about their k3s.
func withOwnReports(down []observed.DownServer, r health.Report) []observed.DownServer {
	down = slices.Clone(down)
	for i, server := range down {
		down[i].Starting = server.Starting || (!server.Silent && reportsK3sStart(r, server.Name))
	}
	return down
}

// lostServer returns the only server that is down, if another one could take over. Only then are there
// commands that give it up.
func lostServer(o observed.PodOutage) (_ observed.DownServer, ok bool) {
	if len(o.Down) != 1 || o.Survivor == "" {
		return observed.DownServer{}, false
	}
	return o.Down[0], true
}

// withoutSurvivor is for applications that no server could take over.
func withoutSurvivor(c health.Condition, o observed.PodOutage) health.Condition {
	c = applicationsAreDown.say(c, ": no server can run their pods.").
		With(healthcode.Fate, "stays down until a server can run its pods again")

	c.Waiting = len(o.Down) > 0
	for _, server := range o.Down {
		c.Waiting = c.Waiting && (server.Starting || server.Expected)

		switch {
		case server.Starting:
			c = c.Do(awaitK3s(server.Name))
		case server.Silent: // MemberUnreachable has the step
			c = c.OrElse("bring " + server.Name + " back")
		default:
			c = c.Do(checkK3s(server.Name))
		}
	}
	return c
}

// untilK3sHasStarted is for the applications of a server that has returned.
func untilK3sHasStarted(c health.Condition, server string) health.Condition {
	c = applicationsAreDown.say(c, " until k3s on %s has started.", server)
	return repairK3s(c, server, true).With(healthcode.Fate, "back once k3s on "+server+" has started")
}

// untilShutdownEnds is for the applications of a server that has announced its absence.
func untilShutdownEnds(c health.Condition, server string) health.Condition {
	wait := "wait for " + server
	return applicationsAreDown.say(c, " until %s is back from its planned shutdown.", server).
		Wait(wait, "", "").OrElse(wait) // MemberUnreachable has that step too
}

// staysDown is the fate of applications that wait for their server.
func staysDown(lost observed.DownServer) string {
	switch {
	case lost.Expected:
		return "stays down until " + lost.Name + " is back from its planned shutdown"
	case !lost.Silent:
		return "stays down until k3s on " + lost.Name + " works"
	}
	return "stays down until " + lost.Name + " is back"
}

// giveUp is the step after which a server's pods and volumes may run on the survivor.
func giveUp(lost observed.DownServer, survivor string) string {
	precondition := fmt.Sprintf("if %s can't come back soon, unplug it, or check that it has no power", lost.Name)
	switch {
	case !lost.Silent:
		precondition = fmt.Sprintf("if k3s on %s can't be fixed, switch that server off", lost.Name)
	case lost.Expected: // it may be updating its firmware
		precondition = fmt.Sprintf("only if %s stays off, check that it has no power", lost.Name)
	}
	return fmt.Sprintf("%s. Then, on %s: sudo shimctl node off %s", precondition, survivor, lost.Name)
}

func waitingPods(c health.Condition, p observed.WaitingPods, r health.Report) health.Condition {
	p.Down = withOwnReports(p.Down, r)
	c = withoutPods(c, p.PodOutage)
	lost, ok := lostServer(p.PodOutage)
	nodeOff := giveUp(lost, p.Survivor)

	switch {
	case !ok:
		return withoutSurvivor(c, p.PodOutage)
	case lost.Starting:
		return untilK3sHasStarted(c, lost.Name)
	case lost.Expected:
		return untilShutdownEnds(c, lost.Name).With(healthcode.Fate, staysDown(lost)).OrElse(nodeOff)
	case !lost.Silent:
		return applicationsAreDown.say(c, ": their pods are on %s, whose Node is not Ready.", lost.Name).
			With(healthcode.Fate, staysDown(lost)).Do(checkK3s(lost.Name)).OrElse(nodeOff)
	}

	c = c.Because(whyPodsWait(p, lost.Name)...)
	if !p.WillMove {
		return applicationsAreDown.say(c, " until %s is back, or is known to be off.", lost.Name).
			With(healthcode.Fate, staysDown(lost)+", or is known to be off").Do(nodeOff)
	}

	c = applicationsAreDown.say(c, " until their pods have moved from %s.", lost.Name).
		With(healthcode.Fate, "moves to "+p.Survivor)
	if p.HeldOff {
		return c.Wait("wait: the pods move automatically, unless "+lost.Name+" returns", "", "hold-off").OrElse(nodeOff)
	}
	return c.Wait("wait: the pods move automatically", nodeOff, "")
}

func whyPodsWait(p observed.WaitingPods, lost string) (reasons []string) {
	switch {
	case p.Paused:
		reasons = append(reasons, "failover is paused, so no pods move")
	case p.Doubt != "":
		reasons = append(reasons, "no pods move yet: "+p.Doubt)
	case p.NeedsProof:
		reasons = append(reasons, "pods that must not run twice need proof that "+lost+" is off")
	}

	if p.Spared != "" {
		reasons = append(reasons, "its power is left on: "+p.Spared)
	}
	if p.SwitchError != "" {
		reasons = append(reasons, "its power switch gives no proof: "+p.SwitchError)
	}
	return reasons
}

func pendingPods(c health.Condition, p observed.PendingPods, r health.Report) health.Condition {
	const describe = "if they aren't ready within a minute, kubectl describe pod shows why"

	p.Down = withOwnReports(p.Down, r)
	c = withoutPods(c, p.PodOutage)
	for _, move := range p.Moves[:min(len(p.Moves), maxFailedMoves)] {
		c = failedMove(c, move)
	}

	lost, ok := lostServer(p.PodOutage)
	switch {
	case len(p.Moves) == len(p.Workloads):
		return applicationsAreDown.say(c, ": a move of their volumes has failed.").
			With(healthcode.Fate, "down after a failed move")
	case len(p.Down) == 0:
		return applicationsAreDown.say(c, ": their server is back, but they haven't become ready.").
			With(healthcode.Fate, "not ready, although the server is back").Do(describe)
	case !ok:
		return withoutSurvivor(c, p.PodOutage)
	case p.InMaintenance != "":
		return applicationsAreDown.say(c, ": %s is down, and %s is in maintenance.", lost.Name, p.InMaintenance).
			With(healthcode.Fate, "stays down until the maintenance of "+p.InMaintenance+" ends").
			Do(endMaintenance(p.InMaintenance))
	}
	return applicationsAreDown.say(c, ": %s is down, and their replacement pods are not ready.", lost.Name).
		With(healthcode.Fate, "replaced on "+p.Survivor+", but not ready").Do(describe)
}

func failedMove(c health.Condition, m observed.FailedMove) health.Condition {
	advise := func(purpose string, at observed.MoveEnd) {
		command := "sudo shimctl volumes move " + m.Claim
		if at.InMaintenance {
			command = "sudo shimctl maintenance end && " + command
		}
		if !at.Down {
			c = c.Do(fmt.Sprintf("%s, on %s: %s", purpose, at.Server, command))
		}
	}

	if m.Finished {
		c = c.Because(fmt.Sprintf("%s isn't ready after its move to %s: kubectl describe pod shows why",
			m.Application, m.To.Server))
	} else {
		c = c.Because(fmt.Sprintf("the move of %s to %s was interrupted; no files are lost", m.Application, m.To.Server))
		advise("to finish the move", m.To)
	}
	if m.From.Server != m.To.Server {
		advise("to go back", m.From)
	}
	return c
}
