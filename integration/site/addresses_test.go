package site

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"kineshim/internal/health"
)

// All machines boot behind another router.
func TestAddresses_ChangeAll(t *testing.T) {
	const newVIP = "10.78.0.50"
	page := ReadSection(t, "docs/operate/maintenance.md", "Change IP addresses")
	s := NewFrom(t, K3s)
	s.Node1.Deploy()

	hosts := []*Host{s.Node1, s.Node2, s.Witness}
	for i, h := range hosts {
		h.Address = fmt.Sprintf("10.78.0.%d", i+1)
		network := strings.ReplaceAll(fmt.Sprintf(networkFormat, h.Address), router, "10.78.0.254")
		h.Write("/etc/systemd/network/eth0.network", network)
		h.PowerOff()
	}
	s.PowerOn(hosts...)
	for _, h := range s.Servers() {
		h.Until("shimctl status --wide || true", "#change-ip-addresses")
		h.Run(page.Block("stop k3s"))
		h.fails(1, "shimctl doctor", "#change-ip-addresses")
		h.Write("/root/members.yaml", page.File("members:"))
		h.Run("cd /etc/kineshim; sed -i s/" + VIP + "/" + newVIP + "/ kineshim.yaml; cat /root/members.yaml >>kineshim.yaml")
	}
	for _, h := range s.Servers() {
		h.Run(page.Block("start kineshim"))
	}
	s.Node1.Run(page.Block("--for available"))
	s.Node1.Run(page.Command("config get"), "There are no cluster settings", newVIP)
	s.Node1.AwaitStatus("the witness must be replaced", func(st Status) bool {
		return st.Conditions.Get(health.FailoverNotArmed, "").Fails() && st.Advises("shimctl witness replace")
	})
	s.Witness.Run(joinCommand(t, s.Node1.Run(page.Block("witness replace"))))

	s.Logf("a new node-ip alone doesn't start k3s")
	s.Node1.Run("sed -i 's/^node-ip:.*/node-ip: " + s.Node1.Address + "/' /etc/rancher/k3s/config.yaml.d/kineshim.yaml")
	s.Node1.Run("systemctl start --no-block k3s")
	s.Node1.Until("journalctl -u k3s | grep 'unable to initialize network policy controller'")
	s.Node1.Run("systemctl stop k3s; shimctl doctor | grep -A1 'the Node' || true", "FAIL", "has the address 192.168.1.10")

	for _, h := range s.Servers() {
		h.Run(page.Block("k3s configure"), "Removed the old address")
	}
	s.Node1.Run(page.Block("--for healthy"))
	for _, h := range s.Servers() {
		h.Until("k3s kubectl get node -o wide "+h.Name, h.Address)
		h.CheckApplication()
		h.requireK3sPassesDoctor()
	}

	s.Logf("only the witness moves")
	s.Witness.Run("sed -i s/10.78.0.3/10.78.0.4/ /etc/systemd/network/eth0.network")
	s.Witness.Reboot("reboot")
	s.Witness.Run(joinCommand(t, s.Node1.Run(page.Block("witness replace"))))
	primary, standby := s.Primary()
	primary.PowerOff()
	standby.Until("k3s kubectl --server https://" + newVIP + ":7443 --request-timeout 5s label secret shop moved=yes")
	page.RequireAllUsed()
}

// ingressBehindServiceLB has pods with Traefik's label and port name that print the client's address.
// Like ServiceLB's, the others take port 80 of each node, and forward from their own address.
const ingressBehindServiceLB = `apiVersion: v1
kind: Service
metadata: {name: traefik}
spec: {clusterIP: 10.43.0.80, selector: {app.kubernetes.io/name: traefik}, ports: [{port: 80, targetPort: web}]}
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: traefik}
spec:
  selector: {matchLabels: {app.kubernetes.io/name: traefik}}
  template:
    metadata: {labels: {app.kubernetes.io/name: traefik}}
    spec:
      containers:
      - name: main
        image: ` + ContainerImage + `
        ports: [{name: web, containerPort: 8000}]
        args:
        - sh
        - -ec
        - |
          busybox mkdir /cgi-bin
          printf '#!/bin/busybox sh\necho; echo "from $REMOTE_ADDR"' >/cgi-bin/client
          busybox chmod +x /cgi-bin/client
          exec busybox httpd -f -h / -p 0.0.0.0:8000
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: svclb}
spec:
  selector: {matchLabels: {app: svclb}}
  template:
    metadata: {labels: {app: svclb}}
    spec:
      containers:
      - name: main
        image: ` + ContainerImage + `
        ports: [{containerPort: 80, hostPort: 80}]
        args: [nc, -ll, -p, "80", -e, /bin/busybox, nc, 10.43.0.80, "80"]
`

func TestAddresses_WebsitesSeeTheClient(t *testing.T) {
	const request = "curl -sf -m 2 http://" + VIP + "/cgi-bin/client"
	const doctor = "shimctl doctor --wide || true"
	page := ReadSection(t, "docs/reference/address-recipes.md", "Keep the client's address")
	s := NewFrom(t, K3s)
	for _, h := range s.Servers() { // the site's installer disables ServiceLB, unlike k3s's
		h.Write("/etc/rancher/k3s/config.yaml.d/lab.yaml",
			"disable: [coredns, gateway-api-crd, local-storage, metrics-server, traefik]\n")
		h.Run("systemctl restart k3s")
	}
	s.Node1.Write("/root/ingress.yaml", ingressBehindServiceLB)
	s.Node1.Run("k3s kubectl -n kube-system apply -f /root/ingress.yaml")
	s.Witness.Until(request, "from 10.42.")
	if out := s.Node1.Run(doctor); strings.Contains(out, "traefik-vip") {
		t.Errorf("doctor mentions a recipe that isn't in use: %s", out)
	}

	s.Logf("ServiceLB undoes the recipe if its first step is skipped")
	s.Node1.Run(page.Block("traefik-vip"))
	s.Witness.Until(request, "from "+s.Witness.Address)
	s.Node1.Run(`k3s kubectl -n kube-system patch service traefik-vip --subresource status --type merge \
		-p '{"status": {"loadBalancer": {"ingress": null}}}'`)
	s.Witness.Until(request, "from 10.42.")
	s.Node1.Until(doctor, "ServiceLB is enabled on node1 and node2", "#keep-the-clients-address")

	s.Logf("doctor's remedies restore it")
	s.Node1.Run(page.Block("servicelb.yaml"))
	s.Node1.Until(doctor, "ServiceLB is enabled on node2")
	s.Node2.Run(page.Block("servicelb.yaml"))
	s.Node1.Run("k3s kubectl -n kube-system delete daemonset svclb") // as k3s does without ServiceLB
	advice := s.Node1.Until(doctor, "patch service traefik-vip")
	s.Node1.Run(regexp.MustCompile(`k3s kubectl .* patch service .*`).FindString(advice))
	s.Witness.Until(request, "from "+s.Witness.Address)
	for _, h := range s.Servers() {
		h.Until(doctor, "traefik-vip has the virtual address", "the same cluster-wide options")
	}

	primary, standby := s.Primary()
	standby.Until("k3s kubectl --server https://" + VIP + ":7443 -n kube-system rollout status daemonset/traefik")
	primary.PowerOff()
	s.Witness.Until(request, "from "+s.Witness.Address)
	page.RequireAllUsed()
}
