package decide

import "time"

// Timing holds the configured timeouts.
type Timing struct {
	// Silence is how long the other data node may be silent before it counts as gone. Raft's voters
	// promise their leader the same time.
	Silence time.Duration
	// ReplicationStall is how long commits may wait for a standby.
	ReplicationStall time.Duration
	// WitnessLostAfter is how long the witness may be silent before the record stops relying on it.
	WitnessLostAfter time.Duration
	// RestartWait is how long a restarted node waits for the other one before it is promoted.
	RestartWait time.Duration
}

const (
	// writesFailingAfter is how long write probes must fail before the primary gives up its role:
	// longer than a slow checkpoint.
	writesFailingAfter = 3 * time.Second
	// hungAfter is when a hung PostgreSQL is killed and restarted because no other node can take
	// over.
	hungAfter = 15 * time.Second
	// UnresponsiveLimit is how long a PostgreSQL in recovery may leave all observations unanswered. It
	// allows for a stalled disk, because a restarted standby can't take over until it is verified
	// again.
	UnresponsiveLimit = 30 * time.Second
	// WALCheckPatience is how long a takeover may wait for the check of the WAL before that is reported,
	// and a primary that still runs gets the leadership back. The check continues.
	WALCheckPatience = 3 * time.Second
	// deferStartFor is how long the start of PostgreSQL waits for the other node's promotion:
	// several times what that takes.
	deferStartFor = time.Second
	// startGrace is how long a primary's PostgreSQL may take to start before the other node is
	// asked to take over.
	startGrace = 3 * time.Second
	// notReadyGrace is how long a leader waits for the recorded primary's PostgreSQL before it
	// takes over.
	notReadyGrace = time.Second
	// followTimeout is how long a standby tries to stream from a serving primary before it is
	// rewound or cloned.
	followTimeout = 10 * time.Second
	// startAttempts is how many times a standby's PostgreSQL may fail to start before it is cloned.
	startAttempts = 5
	// voterFresh is how recently both other voters must have answered for the cluster to be paired,
	// since any two of the three must be able to form a majority.
	voterFresh = time.Second
	// voterLate is how long a voter may be silent before that is reported. It allows for a write to a
	// slow disk, or a lost packet on a slow link.
	voterLate = 3 * time.Second
	// witnessRemembers is a little more than how long the witness reports a data node as heard.
	witnessRemembers = 6 * time.Second
	// joinLagBytes is how far behind the standby may be when commits begin to wait for it.
	joinLagBytes = 1 << 20
)
