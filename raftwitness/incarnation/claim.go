package incarnation

import (
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
)

// Claim is what a voter reports about itself. Versions without claims send the zero value.
type Claim struct {
	// Log is a random ID, generated with the Raft log.
	Log string `json:"log,omitempty"`
	// Run counts how often the log has been opened, from 1. Nonce is a random ID of this run.
	Run   uint64 `json:"life,omitempty"`
	Nonce string `json:"nonce,omitempty"`
	// Term is Raft's current term and Index the last entry of the log. Both are on disk.
	Term  uint64 `json:"term,omitempty"`
	Index uint64 `json:"index,omitempty"`
	// Version is the version that the voter runs, for display. Level is the newest level of the
	// cluster record that it understands; 0 means that it doesn't know levels.
	Version string `json:"version,omitempty"`
	Level   uint32 `json:"level,omitempty"`
	// Void voters don't vote anymore; they only answer.
	Void bool `json:"void,omitempty"`
	// Statement is what others may show to this voter later. A witness makes none.
	Statement *Statement `json:"statement,omitempty"`
	// Witnesses has the run of each witness that a data node knows, by server ID.
	Witnesses map[string]RunID `json:"witnesses,omitempty"`
	// History is the end of the voter's committed history. SplitFrom has the server IDs of the voters
	// whose histories it has found to contradict that.
	History   record.Mark `json:"history,omitzero"`
	SplitFrom []string    `json:"splitFrom,omitempty"`
	// Yields is true unless a data node has kept a majority since it met another history. Only then does
	// a data node with another history adopt its Witnesses.
	Yields bool `json:"yields,omitempty"`
	member.Lineage
}

// Brief returns the claim without what it says about other voters and the history, as versions before
// 0.7.0 send it.
func (c Claim) Brief() Claim {
	c.Witnesses, c.History, c.SplitFrom, c.Yields = nil, record.Mark{}, nil, false
	return c
}

// RunID identifies one process that votes.
type RunID struct {
	Log   string `json:"log"`
	Run   uint64 `json:"life"`
	Nonce string `json:"nonce"`
}

// RunID is that of the voter that makes the claim.
func (c Claim) RunID() RunID { return RunID{c.Log, c.Run, c.Nonce} }

// UnderstoodLevel is the newest level of the cluster record that the voter understands.
func (c Claim) UnderstoodLevel() uint32 { return max(1, c.Level) }
