package daemon

import (
	"errors"
	"time"

	"kineshim/cmd/kineshim/voterstore"
	"kineshim/internal/config"
	"kineshim/internal/process/lifecycle"
	"kineshim/raftwitness"
)

// errRestartNode ends a run that should start again at once, in the same process, with the new
// state on disk.
var errRestartNode = errors.New("the node is restarting")

// replyDelay lets the response reach the operator before the node stops.
const replyDelay = 200 * time.Millisecond

// soleMember implements shimctl serve --alone.
func soleMember(cfg config.Node, voter *raftwitness.Node, g *lifecycle.Group) voterstore.SoleMember {
	return voterstore.SoleMember{
		Node: voter, DataDir: cfg.DataDir,
		RaftAddress: func(member string) string { return cfg.Members[member].Raft },
		Restart:     func() { time.AfterFunc(replyDelay, func() { g.Fail(errRestartNode) }) },
	}
}
