package failover

import (
	"time"

	"kineshim/failover/cutover"
	"kineshim/failover/gate"
	"kineshim/failover/report"
	"kineshim/failover/state"
	pb "kineshim/proto"
)

// This file has the agent's queries for the rest of the daemon. None blocks, and all are safe for
// concurrent use.

// Route returns which node serves this node's clients at the moment.
func (a *Agent) Route() gate.Route { return a.router.Route() }

// Metrics returns the latest metrics; nil before the first decision.
func (a *Agent) Metrics() *report.Metrics { return a.metrics.Load() }

// Started returns when this agent was created.
func (a *Agent) Started() time.Time { return a.State().Started }

// StandbyLife reports whether the local PostgreSQL may be read for the in-memory replica; see
// state.ReadStandby. If it returns ok and the same life before and after a read, all that was read
// is valid.
func (a *Agent) StandbyLife() (life uint64, ok bool) {
	a.Update(func(s *state.State, _ time.Time) {
		rec, _ := a.Store.Record()
		life, ok = uint64(s.Token()), s.ReadStandby(rec)
	})
	return life, ok
}

// ConnectionOpened notifies the other node immediately that a client has connected. If this machine
// dies in the next moment, the other node prompts that client to reconnect; it would otherwise wait
// forever.
func (a *Agent) ConnectionOpened() { a.connections.Push(a.Push) }

// PeerReachable reports whether the other data node has responded recently, so that requests can be
// forwarded to it, or soon will be.
func (a *Agent) PeerReachable() bool {
	p := a.State().Peer
	return p.Reachable(a.Timing.Silence, a.Now())
}

// PeerVIPs returns the other data node's virtual addresses as last reported; nil before.
func (a *Agent) PeerVIPs() []*pb.VipState { return a.State().Peer.Last.GetVips() }

// PeerVIPConnections returns the client connections to those addresses as last reported.
func (a *Agent) PeerVIPConnections() []*pb.VipConnection { return a.State().Peer.VIPConnections }

// PeerClientURLs returns the other data node's server ID and the URLs of its etcd API, as last
// reported; "" before.
func (a *Agent) PeerClientURLs() (serverID string, urls []string) {
	last := a.State().Peer.Last
	return last.GetServerId(), last.GetClientUrls()
}

// Copied is cutover.PeerCopies.
func (a *Agent) Copied() bool { return cutover.PeerCopies(a.Node) }
