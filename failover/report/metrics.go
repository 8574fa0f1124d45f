package report

import (
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/decide"
	"kineshim/internal/disk"
	"kineshim/postgres"
	pb "kineshim/proto"
)

// Metrics is what monitoring learns about a node. It is never modified once published.
// status/EXTENDING.md lists the steps for a new one.
type Metrics struct {
	// At is when the agent last decided. If that was seconds ago, the agent hangs, and the rest
	// can't be relied on.
	At time.Time
	// Status is the cluster as this node sees it.
	Status *pb.StatusResponse
	// LagSeconds is how long the standby has lacked WAL that the primary was known to have: a
	// primary reports its standby's lag, a standby its own. LagKnown: the two nodes are in contact.
	LagSeconds float64
	LagKnown   bool
	// PeerHeard is the time since the last message from the other data node. WitnessHeard is the
	// same for the witness, known on a leader only, and counts from the start of its leadership if
	// there was none. decide.Never: unknown.
	PeerHeard, WitnessHeard time.Duration
	// AcknowledgesItself: this primary's commits don't wait for a standby.
	AcknowledgesItself bool
	// PostgresUp: PostgreSQL is running. StartFailures counts consecutive failed starts.
	PostgresUp    bool
	StartFailures int
	// DamageFound counts, since this process started, the copies of the data in which damage was
	// found.
	DamageFound uint64
	// Postgres was read from PostgreSQL at PostgresAt; the zero time: not yet.
	Postgres   postgres.Statistics
	PostgresAt time.Time
	Disk       disk.State
	// Failovers counts, by cause, the epochs that this node has begun since this process started.
	// It has an entry for every cause.
	Failovers map[string]uint64
}

// State returns this node's own part of Status.
func (v *Metrics) State() *pb.NodeState {
	for _, n := range v.Status.GetNodes() {
		if n.Self {
			return n.State
		}
	}
	return nil
}

// Collect returns the node's metrics.
func Collect(node *datanode.Node) *Metrics {
	v := node.View()
	in, pg := &v.In, &v.Postgres
	lag, lagKnown := v.ReplicationLag(in, v.Now)
	m := &Metrics{
		At: v.Now, Status: Status(node, v), LagSeconds: lag.Seconds(), LagKnown: lagKnown,
		PeerHeard: in.Peer.Age, WitnessHeard: decide.Never,
		AcknowledgesItself: in.Local.Solo && in.Local.Role == decide.Primary,
		PostgresUp:         v.Run.Up, StartFailures: pg.FailedStarts, DamageFound: pg.DamageFound,
		Postgres: v.Run.Statistics, PostgresAt: v.Run.StatisticsAt, Disk: v.Disk, Failovers: v.Failovers.ByCause(),
	}
	if in.Raft.Leader {
		m.WitnessHeard = in.Raft.WitnessSilent
	}
	return m
}
