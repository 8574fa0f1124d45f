package diskfaults

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/proto"
	"kineshim/status/checks"
)

const (
	// restartAfter is RestartSec in the systemd units.
	restartAfter = time.Second
	// witnessNoticedAfter is how long the data nodes may take to notice that the witness has exited.
	witnessNoticedAfter = 3 * time.Second
	// verifyAfter is how long a cluster may stay unarmed before its scrub comes first.
	verifyAfter = 20 * time.Second
	// settleWithin allows for several scrubs.
	settleWithin = 3 * time.Minute
	// maxRepairs allows each node two clones before it concludes that the other one is damaged too.
	maxRepairs = 4
	// spreadFor is how long both copies must be reported as damaged. A report may be a moment old.
	spreadFor = 3 * time.Second
)

// settle waits until the cluster is armed and both copies pass a scrub, or until both are damaged.
func (c *trial) settle() {
	if c.unprompted {
		c.until("the damage is repaired without a request", func() string {
			if why := c.tend(); !c.repaired {
				return cmp.Or(why, "failover is armed, and nothing was repaired")
			}
			return ""
		})
	}
	for began := time.Now(); ; {
		waitingSince := time.Now()
		c.await(func() bool { return time.Since(waitingSince) > verifyAfter })
		var why string
		switch {
		case c.spread:
			return
		case c.repaired && c.repairs == 1 && (c.role != onPrimary || !c.maySpread()):
			c.awaitCloneVerified()
		case c.role != onWitness && !c.isVoterState(): // no scrub reads those files
			why = c.verify()
		}
		trouble := c.tend()
		if trouble == "" && c.hasSpreadOldRows() {
			c.logf("exception: a stale page has brought back old rows on both copies")
			c.spread = true
			return
		}
		if why = cmp.Or(why, trouble); why == "" {
			c.logf("armed and verified")
			return
		}
		if c.logf("not settled: %s", why); time.Since(began) > settleWithin {
			c.t.Fatalf("the cluster has not repaired itself: %s", why)
		}
	}
}

// awaitCloneVerified waits for the verdict of the scrub that follows a repair.
func (c *trial) awaitCloneVerified() {
	c.until("the new copy is verified", func() string {
		why := c.tend()
		s, _ := c.Status(c.ctx, c.victim) // tend has the error
		i := cluster.Self(s).GetIntegrity()
		if i.GetDamage() != "" || i.GetKeysVerified() && i.GetVerifiedUnixMilli() > i.GetRepairedUnixMilli() {
			return ""
		}
		return fmt.Sprintf("%v %s", i, why)
	})
}

// rearm waits until the cluster is armed, or both copies are damaged.
func (c *trial) rearm() {
	c.t.Helper()
	c.await(func() bool { return false })
}

func (c *trial) await(giveUp func() bool) {
	c.t.Helper()
	var bothSince time.Time
	c.until("failover is armed", func() string {
		why := c.tend()
		if why != bothDamaged {
			bothSince = time.Time{}
		} else if bothSince = cmp.Or(bothSince, time.Now()); time.Since(bothSince) > spreadFor {
			c.logf("exception: %s", why)
			c.spread = true
		}
		if c.spread || giveUp() {
			return ""
		}
		return why
	})
}

const bothDamaged = "both copies are damaged"

// tend does what systemd and an operator would, and notes what the victim reports. It returns why the
// cluster isn't healthy; "" if it is.
func (c *trial) tend() string {
	for _, node := range cluster.Nodes {
		if !c.Running(node) && node != c.victim {
			c.t.Fatalf("%s has exited, although its files are intact", node)
		}
	}
	if !c.Running(c.victim) && time.Since(c.startedAt) > restartAfter {
		c.start(c.victim)
	}
	var why []string
	var statuses []*proto.StatusResponse
	damaged := 0
	for _, node := range cluster.DataNodes {
		s, err := c.Status(c.ctx, node)
		if err != nil {
			why = append(why, err.Error())
			continue
		}
		statuses = append(statuses, s)
		if node != c.victim && c.needsReplacement(s) {
			c.replaceVictim()
			return c.victim + " has been replaced"
		}
		if c.note(node, cluster.Self(s).GetIntegrity()); cluster.Self(s).GetDataDamaged() {
			damaged++
			why = append(why, node+" is damaged: "+cluster.Self(s).GetIntegrity().GetDamage())
		} else if node == c.victim && cluster.Self(s).GetStartFailed() { // so it can't look for damage
			damaged++
		}
		if !s.GetArmed() || !s.GetServing() {
			why = append(why, fmt.Sprintf("%s: %q", node, checks.Report(s).Why()))
		}
	}
	switch {
	case damaged == len(cluster.DataNodes):
		return bothDamaged
	case len(why) == 0 && statuses[0].GetEpoch() != statuses[1].GetEpoch():
		return "the nodes report different epochs"
	case len(why) == 0 && !c.Running(c.victim):
		return c.victim + " has exited"
	case len(why) == 0 && c.role == onWitness && time.Since(c.startedAt) < witnessNoticedAfter:
		return "the status may predate the witness's restart"
	}
	return strings.Join(why, "; ")
}

func (c *trial) start(node string) {
	c.startedAt = time.Now()
	c.must(c.Start(c.ctx, node))
}

// note records a node's findings and repairs. Only WAL can carry damage to the other node: in a wrong
// page, or because a standby streams a damaged segment again from its start.
func (c *trial) note(node string, i *proto.Integrity) {
	found := i.GetDamage()
	if i.GetRepairedUnixMilli() >= c.damagedAt.UnixMilli() {
		if node != c.victim && !c.maySpread() && !walSegment.MatchString(c.file) {
			c.t.Fatalf("the intact copy of %s was replaced: %s", node, i.GetRepaired())
		}
		if at := i.GetRepairedUnixMilli(); at > c.repairedAt[node] {
			c.logf("%s was repaired: %s", node, i.GetRepaired())
			c.repairedAt[node] = at
			if c.repairs++; c.repairs > maxRepairs {
				c.t.Fatalf("%d clones have not removed the damage, and the status doesn't name the backup", c.repairs)
			}
		}
		found, c.repaired = i.GetRepaired(), c.repaired || node == c.victim
	}
	if node == c.victim && i.GetWithdrawnUnixMilli() >= c.damagedAt.UnixMilli() {
		found, c.withdrawn = cmp.Or(found, i.GetWithdrawn()), true
	}
	if found != "" && c.found == "" {
		c.found = found
		c.logf("%s has found: %s", node, found)
	}
}

// needsReplacement follows the status's advice, which may refer to the member's log.
func (c *trial) needsReplacement(s *proto.StatusResponse) bool {
	command := "shimctl node replace " + c.victim
	if c.victim == cluster.Witness {
		command = "shimctl witness replace"
	}
	return slices.ContainsFunc(checks.Report(s).Do(), func(advice string) bool {
		if !strings.Contains(advice, "on "+c.victim+": systemctl ") { // which leads to its log
			return strings.Contains(advice, command)
		}
		log, _ := os.ReadFile(c.LogPath(c.victim))
		return strings.Contains(string(log[c.logOffset:]), command)
	})
}

// replaceVictim checks that the other members serve, and runs the command that the status names.
func (c *trial) replaceVictim() {
	if !c.isVoterState() {
		c.t.Fatalf("%s must be replaced, although %s is neither its identity nor its Raft state", c.victim, c.file)
	}
	if c.replaced {
		return // the status is a moment old
	}
	c.logf("the status asks to replace %s", c.victim)
	c.until("the other members serve, and replace "+c.victim, func() string {
		primary := c.Primary(c.ctx)
		if primary == "" || primary == c.victim {
			return fmt.Sprintf("the primary is %q", primary)
		}
		c.compare(primary)
		err := c.Replace(c.ctx, primary, c.victim, false)
		if err != nil && strings.Contains(err.Error(), " aside") { // join doesn't overwrite an identity
			file := filepath.Join(c.DataDir(c.victim), c.file)
			c.must(os.Rename(file, file+".damaged"))
			return err.Error()
		}
		if err != nil && strings.HasPrefix(err.Error(), "replace ") { // refused while the member seems alive
			return err.Error()
		}
		c.must(err)
		return ""
	})
	c.start(c.victim)
	c.replaced, c.found = true, cmp.Or(c.found, "the voter's state is damaged")
}

// verifyAndArm waits until both copies pass a scrub, and then until failover is armed: an unpaced
// scrub may have disarmed it.
func (r *rig) verifyAndArm() {
	r.t.Helper()
	r.until("both copies are intact", r.verify)
	r.armed()
}

// verify scrubs both copies. It returns "" if both are intact.
func (r *rig) verify() string {
	results, err := r.verifyVia(cmp.Or(r.Primary(r.ctx), cluster.A))
	if err != nil {
		return "verify: " + err.Error()
	}
	var why []string
	for _, node := range cluster.DataNodes {
		if v := results[node]; v.GetResult() != proto.VerifyIntact {
			why = append(why, fmt.Sprintf("verify %s: %s: %s", node, v.GetResult(), v.GetReason()))
		} else if !v.GetIntegrity().GetKeysVerified() {
			why = append(why, "verify "+node+": the keys have no digest")
		}
	}
	return strings.Join(why, "; ")
}

// verifyVia returns the result for each node.
func (r *rig) verifyVia(node string) (map[string]*proto.VerifyResponse, error) {
	ctx, cancel := context.WithTimeout(r.ctx, stepWithin)
	defer cancel()
	control, err := r.Control(node)
	if err != nil {
		return nil, err
	}
	stream, err := control.Verify(ctx, &proto.VerifyRequest{Operator: "test"})
	results := map[string]*proto.VerifyResponse{}
	for err == nil {
		var v *proto.VerifyResponse
		if v, err = stream.Recv(); v.GetResult() != "" {
			results[v.GetNode()] = v
		}
	}
	if errors.Is(err, io.EOF) {
		err = nil
	}
	return results, err
}

// statusText returns what shimctl status prints below its table.
func statusText(s *proto.StatusResponse) []string {
	return slices.Concat(checks.Report(s).Why(), checks.Report(s).Warnings(), checks.Report(s).Do())
}

// names waits until the node's status has all the words. It is for tests of the advice's wording.
func (r *rig) names(node string, words ...string) {
	r.t.Helper()
	r.untilStatus(node, fmt.Sprintf("the status names %q", words), func(s *proto.StatusResponse) bool {
		text := strings.Join(statusText(s), "\n")
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(text, word) })
	})
}
