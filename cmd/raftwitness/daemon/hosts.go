package daemon

import (
	"context"
	"errors"
	"net/netip"

	"kineshim/internal/netio/hostcache"
	"kineshim/status/members"
	"kineshim/status/routes"
)

// awaitOwnAddresses waits for DNS if the witness listens on a host name that has never been
// resolved.
func (w *witness) awaitOwnAddresses(ctx context.Context) (stop func() error, err error) {
	w.hosts = hostcache.Open(w.cfg.DataDir, w.log)
	if err := w.hosts.AwaitName(ctx, w.cfg.Listen, w.systemd); err != nil {
		w.hosts.Close()
		return nil, err
	}
	return func() error { w.hosts.Close(); return nil }, nil
}

// memberAddresses returns every address that a voter may dial. A witness rarely dials before a
// failover, and by then the name server may be down.
func (w *witness) memberAddresses() []string {
	var all []string
	for _, m := range w.cfg.Members {
		all = append(all, m.Raft)
	}
	for _, v := range w.running() {
		if !v.id.Self().Remote() {
			all = append(all, members.RaftAddresses(v.id, v.node)...)
		}
	}
	return all
}

var errRemote = errors.New("a remote witness doesn't dial its servers")

// resolver returns how the route check finds a voter's servers. A remote witness uses no route to them,
// and their names and addresses may belong to other machines in its network.
func (w *witness) resolver(v *voter) routes.Resolve {
	if v.id.Self().Remote() {
		return func(context.Context, string) (netip.Addr, error) { return netip.Addr{}, errRemote }
	}
	return w.hosts.First
}
