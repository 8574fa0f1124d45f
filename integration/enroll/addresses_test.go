package enroll

import (
	"strings"
	"testing"
)

func (h host) requireWords(out string, words ...string) {
	h.t.Helper()
	for _, want := range words {
		if !strings.Contains(out, want) {
			h.t.Errorf("on %s: want %q in:\n%s", h.address, want, out)
		}
	}
}

func (h host) requireNoWords(out string, words ...string) {
	h.t.Helper()
	for _, unwanted := range words {
		if strings.Contains(out, unwanted) {
			h.t.Errorf("on %s: don't want %q in:\n%s", h.address, unwanted, out)
		}
	}
}

const dynamic = " dev eth0 nodad valid_lft 7200 preferred_lft 3600"

// useOnlyIPv6 gives the host an address from the router's ULA prefix, and one from the provider's.
func (h host) useOnlyIPv6(suffix string) {
	h.run("ip -4 address flush dev eth0; ip address add fd12::a" + suffix + "/64" + dynamic +
		"; ip address add 2001:db8:1::" + suffix + "/64" + dynamic + "; ip -6 route add default via fe80::1 dev eth0")
}

func TestEnroll_AddressesOutlastTheProvidersPrefix(t *testing.T) {
	hosts := newImage(t)
	node1, node2, witness := hosts.bootMembers(t)
	node1.useOnlyIPv6("1")
	node2.useOnlyIPv6("2")
	witness.useOnlyIPv6("3")

	node1.requireWords(node1.run("kineshim init --dry-run"), "address fd12::a1 is dynamic", "give eth0 a static address")
	node1.run("ip address add fd12::1/64 dev eth0 nodad")
	// The kernel doesn't pick this one as the source, since it has the shorter match with node1's.
	node2.run("ip address add fd12::1:2/64 dev eth0 nodad")

	created := node1.run("kineshim init --k3s")
	node1.requireWords(created, "at fd12::1.")
	node1.requireNoWords(created, "dynamic", "default route")
	node1.start(serverDaemon)

	joins := joinCommand.FindAllString(created, -1)
	second := node2.start(joins[0])
	witness.requireWords(witness.start(joins[1]).await("Start it"), "address fd12::a3 is dynamic")
	joined := second.await("k3s is configured")
	node2.requireWords(joined, "address in the cluster is fd12::1:2.")
	node2.requireNoWords(joined, "dynamic", "default route")
	node2.run("grep -x 'node-ip: fd12::1:2' /etc/rancher/k3s/config.yaml.d/kineshim.yaml")

	for _, h := range []host{node1, node2, witness} {
		h.run("ip address flush dev eth0 to 2001:db8:1::/64")
	}
	witness.start(witnessDaemon)
	node2.start(serverDaemon)
	node2.await("shimctl wait")

	node2.run("ip link set eth0 down")
	replaced := node1.start("until shimctl node replace node2 --no-file --yes; do sleep 1; done")
	join := joinCommand.FindString(replaced.await("| kineshim join"))

	spare := hosts.boot(t, "spare", "10.88.0.4")
	spare.useOnlyIPv6("4")
	spare.run("ip address add fd12::1:4/64 dev eth0 nodad")
	spare.requireWords(spare.start(join).await("Start it"), "address in the cluster is fd12::1:4.")
}

func TestEnroll_WarnsOfRoutesAndSingleServerOptions(t *testing.T) {
	const (
		initK3s = "kineshim init --k3s --vip 10.88.0.50 --advertise 10.88.0.1"
		uplink  = "ip link add lte0 up type veth peer name modem; ip link set modem up; " +
			"ip address add 100.64.0.2/24 dev lte0; ip route replace default via 100.64.0.1"
		own = "/etc/rancher/k3s/config.yaml.d/own.yaml"
	)
	mistakes := []string{"leader-elect=false in " + own, "advertise-address, in " + own}
	node1, node2, witness := newImage(t).bootMembers(t)

	node1.run("ip address change 10.88.0.1/24 dev eth0 valid_lft 7200 preferred_lft 7200")
	node1.requireNoWords(node1.run(initK3s+" --check"), "dynamic", "default route")

	node1.run("ip route del default")
	node1.requireWords(node1.run(initK3s+" --check"), "no default route")
	node1.requireNoWords(node1.run("kineshim init --advertise 10.88.0.1 --check"), "default route")
	node1.run("ip route add default via 10.88.0.253")
	node1.requireNoWords(node1.run(initK3s+" --check"), "default route")

	node1.run(uplink)
	node2.run(uplink)
	const writeMistakes = "mkdir -p /etc/rancher/k3s/config.yaml.d; " +
		`printf 'kube-scheduler-arg+: leader-elect=false\nadvertise-address: 10.88.0.50\n' >` + own
	node1.run(writeMistakes)

	created := node1.run(initK3s)
	node1.requireWords(created, append(mistakes, "flannel-iface: eth0")...)
	node1.start(serverDaemon)

	// Only the enrollment tells this server that it will run k3s.
	joins := joinCommand.FindAllString(created, -1)
	second := node2.start(joins[0])
	witness.start(joins[1]).await("Start it")
	node2.requireWords(second.await("k3s is configured"), "flannel-iface: eth0")
	node2.run("! grep -r flannel-iface /etc/rancher")

	node2.run(writeMistakes + "; echo 'flannel-iface: eth0' >/etc/rancher/k3s/config.yaml")
	repeated := node2.run(joins[0])
	node2.requireWords(repeated, mistakes...)
	node2.requireNoWords(repeated, "flannel")

	witness.start(witnessDaemon)
	node2.start(serverDaemon)
	node2.await("shimctl wait")
	node2.requireWords(node2.run("! shimctl doctor"), mistakes...)

	node2.run("sed -i 's/=false/=true/; s/10.88.0.50/10.88.0.2/' " + own)
	node2.requireNoWords(node2.run("shimctl doctor --wide || true"), "leader-elect", "advertise-address")
}
