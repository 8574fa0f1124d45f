package site

import (
	"context"
	_ "embed"
	"fmt"
	"net"
	"time"

	"github.com/vishvananda/netlink"

	"kineshim/integration/lab/testnet"
)

//go:embed addons.yaml
var addons string

// apiService is the address of the Service kubernetes.
const apiService = "10.43.0.1"

// installIngress runs Traefik and CoreDNS. From then on, requests go through Traefik.
func (s *shop) installIngress() {
	s.Node1.Write("/root/addons.yaml", addons)
	s.Node1.Run("k3s kubectl apply -f /root/addons.yaml")
	s.Node1.Run("k3s kubectl wait --for=condition=Available deployment/traefik deployment/coredns --timeout 2m")
	s.ingress.Store(true)
	s.awaitApplications(s.Node1)
}

// tieWatches restarts the survivor's Traefik and CoreDNS, so that they watch one server's API server.
func (s *shop) tieWatches(survivor, watched *Host) {
	s.t.Helper()
	rule := fmt.Sprintf("PREROUTING -t nat -d %s -p tcp --dport 443 -j DNAT --to %s:6443", apiService, watched.Address)
	survivor.Run(fmt.Sprintf(`iptables -w -I %s
		k3s kubectl delete pod -l 'app in (traefik,coredns)' --field-selector spec.nodeName=%s`, rule, survivor.Name))
	survivor.until(`[ "$(k3s kubectl get pods -l 'app in (traefik,coredns)' -o wide --no-headers |
		awk '$2 == "1/1" && $3 == "Running" {print $(NF-2)}' | sort | xargs)" = "node1 node1 node2 node2" ]`)
	survivor.Run("iptables -w -D " + rule)
	s.awaitApplications(survivor)
	tied := map[string]bool{}
	s.must(s.Net.In(survivor.Name, func() error {
		flows, err := netlink.ConntrackTableList(netlink.ConntrackTable, netlink.FAMILY_V4)
		for _, f := range flows {
			if f.Forward.DstIP.String() == apiService && f.Reverse.SrcIP.String() == watched.Address {
				tied[f.Forward.SrcIP.String()] = true
			}
		}
		return err
	}))
	if len(tied) < 2 {
		s.t.Fatalf("only these pods watch %s: %v", watched.Name, tied)
	}
}

// resolveTill asks CoreDNS for the addresses of till's pods.
func (s *shop) resolveTill() ([]string, error) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	resolver := net.Resolver{PreferGo: true, Dial: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return s.Net.Dial(ctx, testnet.Switch, VIP+":53")
	}}
	return resolver.LookupHost(ctx, "till-pods.default.svc.cluster.local.")
}
