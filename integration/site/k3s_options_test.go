package site

import (
	"strings"
	"testing"
)

// Most people with two machines start with one server and one agent.
func TestMigrate_FromAServerWithOptionsAndAnAgent(t *testing.T) {
	const config = "/etc/rancher/k3s/config.yaml"
	s := New(t, WithPostgres)
	s.InstallPackages()
	refuses := func(h *Host, command, advice string) {
		t.Helper()
		if out, code := h.Try(command); code == 0 || !strings.Contains(out, advice) {
			t.Fatalf("it must fail with %q", advice)
		}
	}
	s.Node1.Write(config, "flannel-iface: eth0\nhttps-listen-port: 16443\n")
	s.InstallK3s(s.Node1)
	s.Node1.Run("echo 'secrets-encryption: true' >>" + config + " && systemctl restart k3s")
	s.Node1.Until("k3s kubectl create secret generic late --from-literal=a=readable")
	s.Node2.Run("curl -sfL https://get.k3s.io | K3S_URL=https://" + s.Node1.Address + ":16443 sh -")

	refuses(s.Node1, "kineshim init --k3s --vip "+VIP, "node-ip: "+s.Node1.Address)
	s.Node1.Run("echo 'node-ip: " + s.Node1.Address + "' >>" + config)
	joins := JoinCommands(s.Node1.Run("kineshim init --k3s --vip " + VIP))
	Wait(s.Node2.Start(joins[0], "systemctl disable --now k3s-agent"), s.Witness.Start(joins[1]))
	s.Node2.Run("systemctl restart k3s-agent")
	refuses(s.Node2, "shimctl k3s install-command", "disable --now k3s-agent")
	s.Node1.Run("systemctl restart k3s")
	s.Node1.Run("shimctl k3s migrate --yes", "CoreDNS and Traefik")

	s.Node2.Run("systemctl disable --now k3s-agent && shimctl k3s configure")
	s.Node2.Write(config, "cluster-domain: shop.example\n")
	refuses(s.Node2, "shimctl k3s install-command", "cluster-domain")
	s.Node2.Run("rm "+config+" && shimctl k3s install-command | tee /dev/stderr | sh",
		"secrets-encryption: true", "https-listen-port: 16443")
	s.AwaitNodes(s.Node2)
	s.Node2.Run("k3s kubectl get secret late -o jsonpath={.data.a} | base64 -d", "readable")
	s.Witness.Until("curl -sk https://"+VIP+":7443/readyz", "Unauthorized")
	s.Node2.Until("shimctl doctor --wide || true", "the same cluster-wide options", "tokens and files match")

	s.Node2.Write(config, "flannel-backend: host-gw\n")
	refuses(s.Node2, "shimctl doctor", `flannel-backend is "host-gw" here`)
	s.Node2.Run("rm " + config + " && sed -i 's/^node-ip:.*/node-ip: 10.78.0.2/' " + config + ".d/kineshim.yaml")
	refuses(s.Node2, "shimctl doctor", "isn't an address of this machine")
	s.Node2.Run("shimctl k3s configure && systemctl restart k3s")
	s.AwaitNodes(s.Node2)
}

func TestK3s_InheritedOptionsSurviveAnUpgrade(t *testing.T) {
	const install = "shimctl k3s install-command | sh"
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.Node1.Run("ip address add fd00::10/64 dev eth0 nodad")
	s.Node1.Write("/etc/rancher/k3s/config.yaml", "secrets-encryption: true\ncluster-cidr: 10.42.0.0/16,fd42::/56\n")
	s.CreateCluster("--k3s --vip " + VIP)
	s.Node1.Run(install)
	s.Node1.Until("k3s kubectl create secret generic early --from-literal=a=readable")

	s.Node2.fails(1, install, "an address in each family")
	s.Node2.Run("ip address add fd00::11/64 dev eth0 nodad")
	s.Node2.Run(install+"; grep node-ip /etc/rancher/k3s/config.yaml.d/kineshim.yaml", s.Node2.Address+",fd00::11")
	s.AwaitNodes(s.Node2)

	s.Node2.Run("curl -sfL https://get.k3s.io | K3S_NODE_NAME=node2 sh -s - server --flannel-iface eth0")
	s.Node2.Run("k3s kubectl get secret early -o jsonpath={.data.a} | base64 -d", "readable")
	s.Node2.Run(install+"; cat /etc/systemd/system/k3s.service{,.env}", "--flannel-iface eth0", "K3S_NODE_NAME=node2")
	s.Node2.requireK3sPassesDoctor()
}
