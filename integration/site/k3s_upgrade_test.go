package site

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// The lab has one kubelet, so the releases differ only in k3s's own number.
func TestK3s_UpgradesOneServerAtATime(t *testing.T) {
	s, page := New(t, WithPostgres), ReadSection(t, "docs/set-up/k3s.md", "Upgrade k3s")
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	for _, h := range s.Servers() {
		h.Run("curl -sfL https://get.k3s.io | K3S_NODE_NAME=" + h.Name + " sh -s - server --flannel-iface eth0")
		s.AwaitNodes(h)
	}

	s.Node1.Deploy()
	s.Node2.awaitApplication()
	clusterIP := s.Node1.Run("k3s kubectl get service shop -o 'jsonpath={.spec.clusterIP}'")

	const reported = "k3s kubectl get node $(hostname) -o 'jsonpath={.status.nodeInfo.kubeletVersion}'"
	kubernetes, _, _ := strings.Cut(s.Node1.Run(reported), "+")
	next := kubernetes + "+k3s2"
	documented := func(fragment string) string {
		return regexp.MustCompile(`v1\.\S+`).ReplaceAllString(page.Command(fragment), next)
	}
	upgrade := func(h *Host, command string, prints ...string) {
		const settings = "sha256sum /etc/systemd/system/k3s.service{,.env} /var/lib/rancher/k3s/server/token"
		before := h.Run(settings)
		requireHarmlessRestart(h, "k3s", []string{clusterIP, h.Address + ":30080"}, func() {
			h.Run(command, prints...)
			h.Until(reported, next)
			h.Until("curl -sf http://127.0.0.1:10256/healthz") // kube-proxy has written its rules
		})
		h.Run(settings, before)
	}

	const command = "shimctl k3s install-command --version "
	s.Node1.fails(2, command+"''", "such as")
	s.Node1.fails(5, command+"v1.99.0+k3s1", "too new")

	agent := s.Witness
	agent.Run(s.Node1.Run("shimctl k3s install-command --agent"))
	agent.Run("systemctl is-active k3s-agent && systemctl show k3s-agent --property ExecStart",
		"--disable-apiserver-lb")
	agent.Run(fmt.Sprintf(agentServiceFormat, clusterIP, s.Node1.Address))

	upgrade(s.Node1, documented("| sh'"), "healthy")
	s.Node1.fails(5, command+kubernetes+"+k3s1", "downgrade")
	s.Node1.fails(5, documented("--agent"), "First upgrade both servers")
	s.Node2.Run("systemctl restart --no-block kineshim-checks")
	s.Node1.AwaitCondition(healthcode.K3sVersionsDiffer, s.Node2.Name, health.Failing)
	s.Node1.Run("shimctl status -o json", documented("| sh'"))

	// Without --version, the command installs the newest server's release, and then has nothing to restart.
	const install = "shimctl k3s install-command | sh"
	upgrade(s.Node2, install)
	running := s.Node2.Run(invocationOf + "k3s")
	s.Node2.Run(install+"; systemctl is-enabled k3s; "+invocationOf+"k3s", running)

	s.Node2.Run("systemctl restart --no-block kineshim-checks")
	s.Node1.AwaitCondition(healthcode.K3sVersionsDiffer, s.Node2.Name, health.OK)

	requireHarmlessRestart(agent, "k3s-agent", []string{clusterIP}, func() {
		agent.Run(s.Node1.Run(documented("--agent") + " 2>/dev/null"))
		agent.Run("k3s --version", next)
	})
	page.RequireAllUsed()
}

// invocationOf prints an ID that changes when the unit restarts.
const invocationOf = "systemctl show --property InvocationID "

// agentServiceFormat does the job of kube-proxy, which the stand-in's agent lacks: it forwards a
// Service's address to a server's node port.
const agentServiceFormat = `iptables -w -t nat -N KUBE-SERVICES
iptables -w -t nat -A OUTPUT -j KUBE-SERVICES
iptables -w -t nat -A KUBE-SERVICES -d %s -p tcp -j DNAT --to %s:30080`

// requestsFormat counts the results of requests, which don't wait for one another. After /run/stop
// appears, it sends one more round.
const requestsFormat = `last=false
until $last; do
	[ ! -e /run/stop ] || last=true
	for address in %s; do
		{ curl -sf -m 5 -o /dev/null "http://$address" && echo answered || echo "failed: $address"; } &
	done
	touch /run/sending
	sleep 0.2
done | sort | uniq -c
rm /run/sending /run/stop`

// requireHarmlessRestart requires that upgrade restarts the unit and leaves it enabled, and that the
// host's new connections to the addresses succeed all the while.
func requireHarmlessRestart(h *Host, unit string, addresses []string, upgrade func()) {
	t := h.site.t
	t.Helper()
	before := h.Run(invocationOf + unit)
	for _, address := range addresses {
		h.Until("curl -sf -m 2 http://" + address)
	}

	requests := h.Start(fmt.Sprintf(requestsFormat, strings.Join(addresses, " ")), "answered")
	h.Until("test -e /run/sending")
	upgrade()
	h.Run("touch /run/stop")
	if counts := requests(); strings.Contains(counts, "failed") {
		t.Errorf("requests on %s during its upgrade:\n%s", h.Name, counts)
	}

	h.Run("systemctl is-enabled " + unit + " && systemctl is-active " + unit)
	if h.Run(invocationOf+unit) == before {
		t.Errorf("%s still runs the old %s", h.Name, unit)
	}
}
