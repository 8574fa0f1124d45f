package shutdown

import (
	"cmp"

	"kineshim/internal/record"
	pb "kineshim/proto"
)

// Voter is this node's Raft voter.
type Voter interface {
	// Record returns the cluster record as applied on this node, and its index in the log.
	Record() (*record.Record, uint64)
	// LastRecord returns the record at the end of the log, whether or not that is committed.
	LastRecord() (record.Record, error)
}

// outcome is what one node's record says about the next start.
type outcome struct {
	epoch uint64
	// mustReturn is the only data node that may serve without an operator; "" if either may.
	mustReturn string
}

func outcomeOf(rec *record.Record) outcome {
	for _, m := range rec.Members {
		mayTakeOver := m.Name != rec.Primary && rec.Promotable(m.Name)
		if mayTakeOver && !rec.Paused {
			return outcome{epoch: rec.Epoch}
		}
	}
	return outcome{epoch: rec.Epoch, mustReturn: rec.Primary}
}

// merge returns the outcome of the later epoch. Within one epoch, a node must return if either says
// so.
func (o outcome) merge(other outcome) outcome {
	switch {
	case o.epoch > other.epoch:
		return o
	case o.epoch < other.epoch:
		return other
	}
	return outcome{epoch: o.epoch, mustReturn: cmp.Or(o.mustReturn, other.mustReturn)}
}

// readOutcome reads the record once the agent has stopped changing it.
func (c *Coordinator) readOutcome() outcome {
	applied, _ := c.cfg.Voter.Record()
	last, err := c.cfg.Voter.LastRecord()
	if err != nil {
		c.cfg.Log.Warn("can't read the final cluster record: assuming that the primary must return", "error", err)
		return outcome{epoch: applied.Epoch, mustReturn: applied.Primary}
	}

	// A standby may not have heard yet that the end of its log is committed.
	if applied.Primary != c.cfg.Self {
		return outcomeOf(&last)
	}

	// A primary's uncommitted entry may be lost, or may be committed after the next start.
	return outcomeOf(applied).merge(outcomeOf(&last))
}

// Result reports how the shutdown has ended, once AgentStopped has returned.
func (c *Coordinator) Result() *pb.ShutdownResponse {
	startsInMs := c.state().GetStartsInMs()

	c.mu.Lock()
	defer c.mu.Unlock()
	return &pb.ShutdownResponse{
		Done: true, OtherStopped: c.otherStopped, StartsInMs: startsInMs, MustReturn: c.own.merge(c.other).mustReturn,
	}
}
