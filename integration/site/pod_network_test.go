package site

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
)

// systemCoreDNS has the namespace, the label and the zones of k3s's CoreDNS. Its upstream server
// never replies.
const systemCoreDNS = `apiVersion: v1
kind: ServiceAccount
metadata: {name: coredns, namespace: kube-system}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRole
metadata: {name: coredns}
rules:
- apiGroups: ["", discovery.k8s.io]
  resources: [endpoints, endpointslices, namespaces, pods, services]
  verbs: [list, watch]
---
apiVersion: rbac.authorization.k8s.io/v1
kind: ClusterRoleBinding
metadata: {name: coredns}
roleRef: {apiGroup: rbac.authorization.k8s.io, kind: ClusterRole, name: coredns}
subjects: [{kind: ServiceAccount, name: coredns, namespace: kube-system}]
---
apiVersion: v1
kind: ConfigMap
metadata: {name: coredns, namespace: kube-system}
data:
  Corefile: |
    .:53 {
        ready
        kubernetes cluster.local in-addr.arpa ip6.arpa
        forward . 192.168.1.99
    }
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: coredns, namespace: kube-system}
spec:
  selector: {matchLabels: {k8s-app: kube-dns}}
  template:
    metadata: {labels: {k8s-app: kube-dns}}
    spec:
      serviceAccountName: coredns
      volumes: [{name: programs, hostPath: {path: /lab/files/addons}}, {name: config, configMap: {name: coredns}}]
      containers:
      - name: coredns
        image: ` + ContainerImage + `
        volumeMounts: [{name: programs, mountPath: /addons, readOnly: true}, {name: config, mountPath: /etc/coredns}]
        command: [/addons/coredns, -conf, /etc/coredns/Corefile]
        readinessProbe: {httpGet: {path: /ready, port: 8181}, periodSeconds: 2}
`

const denyAllPolicy = `apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata: {name: deny, namespace: kube-system}
spec: {podSelector: {}}
`

// doctorOutput ignores the exit code, since doctor may also fail for the lab's slow disks.
const doctorOutput = "shimctl doctor --wide || true"

func (h *Host) requirePodNetworkSkipped() {
	h.site.t.Helper()
	if out := h.Run(doctorOutput, "failed:"); !regexp.MustCompile(`(?m)^skip +pod network .*NOT TESTED`).MatchString(out) {
		h.site.t.Fatal("doctor should have said that it skipped the pod network")
	}
}

func TestPodNetwork_DoctorFindsDroppedTraffic(t *testing.T) {
	const (
		passes   = "replies over IPv4"
		dropRule = " FORWARD -i eth0 -d 10.42.0.0/16 -j DROP"
	)
	s := NewFrom(t, K3s)
	s.Node1.requirePodNetworkSkipped()

	s.Node1.Write("/root/coredns.yaml", systemCoreDNS)
	s.Node1.Run("k3s kubectl apply -f /root/coredns.yaml")
	s.Node1.Until("k3s kubectl -n kube-system wait daemonset/coredns --for=jsonpath={.status.numberReady}=2")
	for _, h := range s.Servers() {
		h.Run(doctorOutput, passes)
	}

	s.Logf("a firewall drops pod traffic")
	s.Node2.Run("iptables -w -I" + dropRule)
	s.Node1.fails(1, "shimctl doctor | grep -A3 '^FAIL  pod network'", "can't reach those on node2", "UDP port 8472",
		"from eth0 ("+s.Node1.Address+") to "+s.Node2.Address, "admit and forward 10.42.0.0/16")

	s.Node1.Run("systemctl start kineshim-checks.service")
	if status := s.Node1.Run("shimctl status -o json || true"); strings.Contains(status, "doesn't reply") {
		t.Error("the result is in the health report")
	}

	s.Node1.Write("/root/policy.yaml", denyAllPolicy)
	s.Node1.Run("k3s kubectl apply -f /root/policy.yaml")
	s.Node1.requirePodNetworkSkipped()
	s.Node1.Run("k3s kubectl delete -f /root/policy.yaml")

	s.Node2.Run("iptables -w -I FORWARD -d 10.42.0.0/16 -j ACCEPT")
	s.Node1.Run(doctorOutput, passes)

	s.Logf("each server's default route is on an uplink of its own")
	var restarts []func() string
	for i, h := range s.Servers() {
		restarts = append(restarts, h.Start(fmt.Sprintf(`ip link add uplink type veth peer name modem
			ip link set modem up; ip link set uplink up; ip address add 10.99.%[1]d.2/24 dev uplink
			ip route replace default via 10.99.%[1]d.1; systemctl restart k3s`, i+1)))
	}
	Wait(restarts...)
	s.AwaitNodes(s.Servers()...)
	s.Node1.until("! ip route | grep '^10.42.* via '")
	s.Node2.until("! ip route | grep '^10.42.* via '")

	remedy := regexp.MustCompile("add the line `(.*)` to (\\S+), and run: (.*)")
	var remedies []string
	for i, h := range s.Servers() {
		// A kubelet's pods are unready for a moment after its restart.
		found := h.Until(doctorOutput, fmt.Sprintf("from uplink (10.99.%d.2)", i+1), "`flannel-iface: eth0`")
		step := remedy.FindStringSubmatch(found)
		remedies = append(remedies, fmt.Sprintf("echo '%s' >>%s; %s", step[1], step[2], step[3]))
	}
	Wait(s.Node1.Start(remedies[0]), s.Node2.Start(remedies[1]))
	for _, h := range s.Servers() {
		h.Until(doctorOutput, passes)
	}
}
