package daemon

import (
	"context"
	"errors"
	"time"

	"kineshim/enroll"
	"kineshim/enroll/replacement"
	"kineshim/raftwitness/join"
)

// resumeJoinsFor is how long a new member can repeat an interrupted join.
const resumeJoinsFor = 24 * time.Hour

// startInterruptedJoins only logs a failure, because the node works without it.
func (n *node) startInterruptedJoins(ctx context.Context) (stop func() error, err error) {
	if err := n.resumeJoins(ctx); err != nil {
		n.log.Warn("can't resume interrupted joins", "error", err)
	}
	return nil, nil
}

// resumeJoins serves members that have joined, but were interrupted before they had received
// everything.
func (n *node) resumeJoins(ctx context.Context) error {
	store := join.Store{Dir: n.cfg.DataDir}
	f, err := store.Load()
	if errors.Is(err, join.ErrNoBootstrap) {
		return nil
	}
	if err != nil {
		return err
	}
	if f.Cluster != n.id.ClusterID || f.Expired(time.Now().Add(-resumeJoinsFor)) {
		return store.Remove()
	}
	h, err := enroll.NewHost(ctx, n.cfgPath, n.cfg, n.members.ServerID, n.log)
	if err != nil {
		return err
	}
	n.listener.Receive(f.Cluster, join.Protocol, n.certs.Credentials.AnonymousServer(join.Protocol), h.Serve)
	return nil
}

// startReplacements serves the machines that replace members.
func (n *node) startReplacements(ctx context.Context) (stop func() error, err error) {
	n.enroller = replacement.New(ctx, replacement.Config{
		Node: n.cfg, Identity: n.id, Agent: n.agent.Node, Voter: n.raft, Renewer: n.renewer,
		SharedSettings: n.sharedSettings, Hosts: n.hosts, PeerLimit: n.limits.Peers, Log: n.log,
		PostgresBuild: func() join.Build { return enroll.PostgresBuild(ctx, n.pg, n.pg.Runner.BinDir()) },
	}, n.listener)
	return n.group.Worker(n.enroller.FollowWitness)(ctx)
}
