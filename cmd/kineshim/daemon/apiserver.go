package daemon

import (
	"context"
	"fmt"
	"net"

	"kineshim/node/ports"
	pb "kineshim/proto"
	"kineshim/vip/apibalancer"
	"kineshim/vip/apiservers"
)

// startBalancer serves the balancer for the Kubernetes API, if it is configured.
func (n *node) startBalancer(context.Context) (stop func() error, err error) {
	n.balancer.Store(nil)
	cfg := n.config.Current().APIServer
	if cfg.Listen == "" {
		return nil, nil
	}
	b, err := apibalancer.New(apibalancer.Config{
		Servers: cfg.Servers, TLS: apiservers.TLS(cfg), MaxConnections: cfg.MaxConnections, Dial: n.hosts.Dial, Log: n.log,
		Watches: (&apiservers.Counter{Own: n.watchReporter(), Peer: pb.NewApiServerPeerClient(n.peer)}).Count,
	})
	if err != nil {
		return nil, fmt.Errorf("apiserver: %w", err)
	}
	n.balancer.Store(b)
	ln, err := ports.Listen(n.hosts, cfg.Listen)
	if err != nil {
		return nil, fmt.Errorf("apiserver.listen: %w", err)
	}
	n.log.Info("balancing the Kubernetes API", "listen", cfg.Listen, "servers", cfg.Servers)
	lns := []net.Listener{n.vips.Wrap(ln)}
	return n.group.Go(func(ctx context.Context) error { return b.Run(ctx, lns) }), nil
}

func (n *node) watchReporter() apiservers.Reporter {
	return apiservers.Reporter{Streams: n.endpoint.WatchStreams}
}
