package site

import (
	"regexp"
	"strings"
	"testing"

	"kineshim/internal/health"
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

	const reported = "k3s kubectl get node $(hostname) -o 'jsonpath={.status.nodeInfo.kubeletVersion}'"
	kubernetes, _, _ := strings.Cut(s.Node1.Run(reported), "+")
	next := kubernetes + "+k3s2"
	documented := func(fragment string) string {
		return regexp.MustCompile(`v1\.\S+`).ReplaceAllString(page.Command(fragment), next)
	}
	upgrade := func(h *Host) {
		const settings = "sha256sum /etc/systemd/system/k3s.service{,.env} /var/lib/rancher/k3s/server/token"
		before := h.Run(settings)
		h.Run(documented("| sudo sh"), "healthy")
		h.Until(reported, next)
		h.Run(settings, before)
	}

	const command = "shimctl k3s install-command --version "
	s.Node1.fails(2, command+"''", "such as")
	s.Node1.fails(5, command+"v1.99.0+k3s1", "too new")

	upgrade(s.Node1)
	s.Node1.fails(5, command+kubernetes+"+k3s1", "downgrade")
	s.Node1.fails(5, documented("--agent"), "First upgrade both servers")
	s.Node2.Run("systemctl restart --no-block kineshim-checks")
	s.Node1.AwaitCondition(health.K3sVersionsDiffer, s.Node2.Name, health.Failing)
	s.Node1.Run("shimctl status -o json", documented("| sudo sh"))

	upgrade(s.Node2)
	s.Node2.Run("systemctl restart --no-block kineshim-checks")
	s.Node1.AwaitCondition(health.K3sVersionsDiffer, s.Node2.Name, health.OK)
	s.Node1.Run(documented("--agent"), "INSTALL_K3S_VERSION="+next)
	page.RequireAllUsed()
}
