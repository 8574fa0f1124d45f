package enroll

import (
	"context"
	"fmt"
	"io"
	"slices"
	"strconv"

	"kineshim/enroll/hostfirewall"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
)

// certifiedListeners are the keys of the listeners that authenticate their clients over TLS.
var certifiedListeners = []string{"vip_etcd.port", "apiserver.listen", "control_listen"}

const kubeletPort, registryPort hostfirewall.Port = "10250/tcp", "5001/tcp"

// printFirewall prints the commands for this server's firewall, and reports whether it has one.
// cfg has the members that are known so far.
func (o Options) printFirewall(ctx context.Context, cfg config.Node, stdout io.Writer) bool {
	k, _ := o.inspectK3s() // an error is reported elsewhere, and leaves k3s's defaults
	return firewallNeeds(cfg, k).Print(ctx, stdout)
}

// printJoinFirewall is printFirewall for a join with a token, which occupies its terminal.
func (o Options) printJoinFirewall(ctx context.Context, cfg config.Node, stdout io.Writer) {
	if o.printFirewall(ctx, cfg, stdout) && !o.DryRun {
		fmt.Fprint(stdout, "Use another terminal, or interrupt this command and repeat it afterwards.\n\n")
	}
}

func firewallNeeds(cfg config.Node, k k3sconfig.Server) (n hostfirewall.Needs) {
	for _, l := range cfg.MemberListeners() {
		n.Own = append(n.Own, l.Address)
		n.Open = append(n.Open, hostfirewall.TCP(l.Address))
	}
	if other, known := cfg.Members[cfg.Other()]; known {
		n.Servers = []string{other.Raft, other.Peer}
	}
	if config.IsLoopback(cfg.Self().Raft) { // a trial on one machine
		return n
	}

	for _, v := range cfg.VIPs {
		if p, err := v.Prefix(); err == nil {
			n.Own = append(n.Own, p.Addr().String())
		}
	}
	for _, l := range cfg.Listeners() {
		switch {
		case config.IsLoopback(l.Address):
		case slices.Contains(certifiedListeners, l.Key):
			n.Open = append(n.Open, hostfirewall.TCP(l.Address))
		default:
			n.Internal = append(n.Internal, hostfirewall.TCP(l.Address))
		}
	}

	addK3sNeeds(&n, cfg, k)
	return n
}

// addK3sNeeds follows https://docs.k3s.io/installation/requirements, and adds the websites.
func addK3sNeeds(n *hostfirewall.Needs, cfg config.Node, k k3sconfig.Server) {
	flags := k.Flags()

	apiPort, err := strconv.Atoi(k.APIPort())
	if err != nil {
		apiPort = config.DefaultAPIPort
	}
	if apiPort == config.DefaultAPIPort && cfg.APIServer.ServerPort != 0 { // a joining server inherits it later
		apiPort = cfg.APIServer.ServerPort
	}
	n.Open = append(n.Open, hostfirewall.TCP(":"+strconv.Itoa(apiPort)), "80/tcp", "443/tcp")

	n.Internal = append(n.Internal, kubeletPort)
	n.Internal = append(n.Internal, flannelPorts(flags)...)
	if flags.Shared("embedded-registry") == "true" {
		n.Internal = append(n.Internal, registryPort)
	}

	nodeIPs := k3ssetup.NodeIPs(cfg, k)
	n.Own = append(n.Own, nodeIPs...)
	for _, r := range k3ssetup.Ranges(k, nodeIPs) {
		n.Trusted = append(n.Trusted, r.Prefix)
	}
}

// flannelPorts must only be open internally, because VXLAN has no authentication.
func flannelPorts(flags k3sconfig.Flags) []hostfirewall.Port {
	switch flags.Shared("flannel-backend") {
	case "vxlan":
		return []hostfirewall.Port{hostfirewall.Port(strconv.Itoa(flags.VXLANPort()) + "/udp")}
	case "wireguard-native":
		return []hostfirewall.Port{"51820/udp", "51821/udp"}
	}
	return nil
}
