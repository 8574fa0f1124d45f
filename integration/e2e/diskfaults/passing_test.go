package diskfaults

import (
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// endFault lifts the fault at the plan's time. If the other node runs, a repair may have begun by then.
func (c *trial) endFault() {
	if c.passes == soon {
		wait.For(c.ctx, time.Duration(newRand(c.seed, 4).Int64N(int64(time.Second))))
	} else {
		c.verifyVictim()
	}
	if c.passes == atRestart {
		c.must(c.KillNode(c.victim))
	}
	c.lift()
	c.logf("the fault has passed")
	if c.passes == atRestart {
		c.start(c.victim)
	} else if c.alone || c.found != "" {
		c.verifyVictim()
	}
	if c.alone {
		c.recoversAlone()
		c.start(cluster.Other(c.victim))
	}
}

// verifyVictim accepts any result.
func (c *trial) verifyVictim() {
	c.status(c.victim)
	results, err := c.verifyVia(c.victim)
	c.must(err)
	v := results[c.victim]
	c.logf("verify %s: %s %s", c.victim, v.GetResult(), v.GetReason())
	c.note(c.victim, v.GetIntegrity())
}

// recoversAlone requires that the only copy serves again, and that a finding leaves a notice.
func (c *trial) recoversAlone() {
	s := c.untilStatus(c.victim, c.victim+" serves without a finding", func(s *proto.StatusResponse) bool {
		return cluster.Self(s).GetGateOpen() && !isDamaged(s)
	})
	c.note(c.victim, cluster.Self(s).GetIntegrity())
	c.compare(c.victim)
	if c.found == "" {
		return
	}
	if !c.withdrawn {
		c.t.Fatalf("the finding is gone without a record: %s", c.found)
	}
	c.reports(c.victim, cluster.Failing(healthcode.DataRepaired, c.victim))
}
