package daemon

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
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
		Servers: cfg.Servers, TLS: apiServerTLS(cfg), MaxConnections: cfg.MaxConnections, Dial: n.hosts.Dial, Log: n.log,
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

// apiServerTLS returns the configuration for health checks. nil means that certificates are neither
// verified nor presented. The files are read for each check, because k3s creates them only once its
// datastore works, and renews them.
func apiServerTLS(cfg config.APIServer) *tls.Config {
	if cfg.CAFile == "" && cfg.CertFile == "" {
		return nil
	}
	conf := &tls.Config{InsecureSkipVerify: true} // VerifyConnection verifies the certificate
	if cfg.CAFile != "" {
		conf.VerifyConnection = func(s tls.ConnectionState) error { return verifyAPIServer(s, cfg.CAFile) }
	}
	if cfg.CertFile != "" {
		conf.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			c, err := fsutil.ReadKeyPair(cfg.CertFile, cfg.KeyFile)
			return &c, err
		}
	}
	return conf
}

// verifyAPIServer does what crypto/tls does by itself if the CA is known in advance.
func verifyAPIServer(s tls.ConnectionState, caFile string) error {
	pem, err := fsutil.ReadExternal(caFile)
	if err != nil {
		return fmt.Errorf("apiserver.ca_file: %w", err)
	}
	o := x509.VerifyOptions{Roots: x509.NewCertPool(), Intermediates: x509.NewCertPool(), DNSName: s.ServerName}
	if !o.Roots.AppendCertsFromPEM(pem) {
		return fmt.Errorf("apiserver.ca_file: %s holds no certificate", caFile)
	}
	for _, c := range s.PeerCertificates[1:] {
		o.Intermediates.AddCert(c)
	}
	_, err = s.PeerCertificates[0].Verify(o)
	return err
}
