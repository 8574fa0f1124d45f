package observed

import "time"

// Failover is the state of automatic failover. A condition that passes has it too, for the headline.
type Failover struct {
	Primary, Standby string
	// OnlyAddresses means that the standby would take over, but without some virtual address.
	OnlyAddresses bool
	// NoRecord means that the observer, which is the standby, has not reached a majority since it started.
	NoRecord bool
	Reasons  []string
}

// InferredFailover is the state of automatic failover, as a witness infers it from Raft.
type InferredFailover struct {
	Primary, Standby string
	// WithSite means that a remote witness hears neither server.
	WithSite bool
	// Unconfirmed means that a server may be running, but doesn't report its state.
	Unconfirmed bool
	Paused      bool
	// WitnessProblem and StandbyProblem are the results of the witness's probes.
	WitnessProblem, StandbyProblem string
}

// FailoverPause is an operator's pause of automatic failover.
type FailoverPause struct{ Serving bool }

// BlockedTakeover is a standby that is in sync, but whose test of a takeover fails.
type BlockedTakeover struct{}

// StalledWrites is a serving primary whose writes don't complete.
type StalledWrites struct{ Primary, Reason string }

// IdlePostgres is a PostgreSQL that is neither a primary nor a standby.
type IdlePostgres struct {
	Role, Reason string
	// Failing means that it has failed to get further, for that reason.
	Failing bool
	// Step and DoneBytes are its progress.
	Step      string
	DoneBytes uint64
}

// FailedRejoin is a standby that can't stream or be repaired.
type FailedRejoin struct{ Reason string }

// PendingSnapshot is a standby whose PostgreSQL needs the end of a transaction to start.
type PendingSnapshot struct {
	Role, Reason string
	Primary      string
	// Serving is about the primary.
	Serving bool
}

// LostWrites are the writes that a server has saved, because the primary lacks them.
type LostWrites struct {
	Saved string
	// Certain means that a standby had received them, and InFlight that they were probably never acknowledged.
	Certain, InFlight bool
}

// KeysMemory is the memory that the keys take, near or beyond their limit.
type KeysMemory struct {
	KeysBytes, HistoryBytes, LimitBytes int64
	// Server is the one whose memory sets the limit.
	Server      string
	ServerBytes int64
	// HasAllowance means that the limit is more than that memory warrants.
	HasAllowance bool
}

// UncompactedHistory is a history that no client compacts.
type UncompactedHistory struct {
	For          time.Duration
	HistoryBytes int64
}

// Split is a server whose history differs from that of other members.
type Split struct {
	From   []string
	Advice SplitAdvice
}

// SplitAdvice is what decides how to end a split, as the server Finder sees it. It is also the parameter of
// that server's outage.
type SplitAdvice struct {
	Finder, Other string
	// ServersDiffer is false if only the witness has another history.
	ServersDiffer bool
	// HasMajority is about the side that Finder is on.
	HasMajority bool
}
