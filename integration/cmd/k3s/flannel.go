package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"

	"github.com/vishvananda/netlink"
)

const (
	flannelBackendAnnotation = "flannel.alpha.coreos.com/backend-type"
	flannelAddressAnnotation = "flannel.alpha.coreos.com/public-ip"
)

// flannelAnnotations returns what flannel publishes on its Node. Flannel ignores node-ip, and takes
// the address of flannel-iface, or of the default route's interface.
func (s *server) flannelAnnotations() map[string]string {
	backend := cmp.Or(s.config.last("flannel-backend"), "vxlan")
	if backend == "none" {
		return nil
	}

	address, _ := defaultSource() // the real one exits without it
	if link := s.config.last("flannel-iface"); link != "" {
		address = firstAddressOf(link)
	}
	return map[string]string{
		flannelBackendAnnotation: strings.TrimSuffix(backend, "-native"),
		flannelAddressAnnotation: cmp.Or(address, s.address),
	}
}

// firstAddressOf returns an interface's own IPv4 address, which precedes a virtual one; "" if it
// has none.
func firstAddressOf(name string) string {
	link, err := netlink.LinkByName(name)
	if err != nil {
		return ""
	}
	addresses, err := netlink.AddrList(link, netlink.FAMILY_V4)
	if err != nil || len(addresses) == 0 {
		return ""
	}
	return addresses[0].IP.String()
}

const bridgeConfig = `{"cniVersion": "0.4.0", "name": "pods", "plugins": [{
  "type": "bridge", "bridge": "cni0", "isDefaultGateway": true, "hairpinMode": true,
  "ipam": {"type": "host-local", "subnet": %q, "dataDir": "/run/cni/networks"}},
  {"type": "portmap", "capabilities": {"portMappings": true}}]}
`

// connectPods does flannel's job: a bridge for this node's pods, and a route to another node's.
func (s *server) connectPods(n node) error {
	_, pods, err := net.ParseCIDR(n.Spec.PodCIDR)
	if err != nil {
		return nil // it has none yet
	}
	if n.Metadata.Name == s.name {
		path, text := s.agentPath("etc/cni/net.d/10-pods.conflist"), fmt.Sprintf(bridgeConfig, pods)
		if old, _ := os.ReadFile(path); string(old) == text { // missing at first
			return nil
		}
		return writeFile(path, []byte(text))
	}

	gateway := cmp.Or(n.Metadata.Annotations[flannelAddressAnnotation], n.address())
	if gateway == "" {
		return nil
	}
	err = netlink.RouteReplace(&netlink.Route{Dst: pods, Gw: net.ParseIP(gateway)})
	if errors.Is(err, syscall.ENETUNREACH) {
		_ = netlink.RouteDel(&netlink.Route{Dst: pods}) // the route to its former address, if there is one
	}
	return err
}

func addFirewallRules(ctx context.Context) error {
	for _, r := range []struct{ position, rule string }{
		// As k3s's network policy controller does for each pod.
		{"--insert", "OUTPUT -d " + podNetwork + " -m conntrack --ctstate INVALID -j DROP"},
		// As flannel does, for hosts whose policy is to forward nothing.
		{"--append", "FORWARD -s " + podNetwork + " -j ACCEPT"},
		{"--append", "FORWARD -d " + podNetwork + " -j ACCEPT"},
	} {
		ensure := fmt.Sprintf("iptables -w --check %s || iptables -w %s %[1]s", r.rule, r.position)
		if out, err := exec.CommandContext(ctx, "sh", "-c", ensure).CombinedOutput(); err != nil {
			return fmt.Errorf("iptables: %w: %s", err, out)
		}
	}
	return nil
}
