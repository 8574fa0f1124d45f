package daemon

import (
	"context"

	"kineshim/internal/hostcache"
)

// awaitOwnAddresses waits for DNS if the witness listens on a name whose address it has never known.
func (w *witness) awaitOwnAddresses(ctx context.Context) (stop func(), err error) {
	w.hosts = hostcache.Open(w.cfg.DataDir, w.log)
	if err := w.hosts.AwaitLocal(ctx, []string{w.cfg.Listen, w.cfg.HTTPListen}, w.systemd); err != nil {
		w.hosts.Close()
		return nil, err
	}
	return w.hosts.Close, nil
}

func (w *witness) startHostCache(context.Context) (stop func(), err error) {
	return w.background(func(ctx context.Context) error { w.hosts.Run(ctx, w.memberAddresses); return nil }), nil
}

// memberAddresses returns every address that a voter may dial. A witness rarely dials before a
// failover, and by then the name server may be down.
func (w *witness) memberAddresses() []string {
	var all []string
	for _, m := range w.memberships {
		for _, p := range m.id.Peers {
			all = append(all, p.Raft)
		}
	}
	for _, v := range w.running() {
		r, _ := v.node.Record()
		for _, m := range r.Members {
			all = append(all, m.Address)
		}
	}
	return all
}
