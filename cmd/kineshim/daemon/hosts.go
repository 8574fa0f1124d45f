package daemon

import (
	"context"
	"slices"

	"kineshim/internal/health"
	"kineshim/status/members"
)

// awaitOwnAddresses waits for DNS if the Raft port is on a host name that has never been
// resolved.
func (n *node) awaitOwnAddresses(ctx context.Context) (stop func() error, err error) {
	if err := n.hosts.AwaitName(ctx, n.cfg.Self().Raft, n.systemd); err != nil {
		n.hosts.Close()
		return nil, err
	}
	return func() error { n.hosts.Close(); return nil }, nil
}

// dialedAddresses returns every address that the node or its deathwatch may dial. Some are first
// dialed in a failover, and by then the name server may be down.
func (n *node) dialedAddresses() []string {
	all := slices.Clone(n.config.Current().APIServer.Servers)
	for _, m := range n.cfg.Members {
		all = append(all, m.Raft, m.Peer, m.Postgres)
	}
	return append(all, members.RaftAddresses(n.id, n.raft)...)
}

func (n *node) listenCondition() health.Condition {
	return members.Listening(n.cfg.Name, n.hosts.Absent(), n.config.Current().VIPs)
}
