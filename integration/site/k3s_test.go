package site

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const (
	// taintAfter is longer than Kubernetes takes to taint a silent node: 50 s, checked every 5 s.
	taintAfter = 65 * time.Second
	// leaseExpiry is longer than a leader lease, 15 s, and than k3s takes to exit after losing one.
	leaseExpiry = 25 * time.Second
)

// kubernetes is k3s on both servers, with a kubeconfig on the laptop.
type kubernetes struct {
	*Site
	kubeconfig string
}

// kubectl runs on the laptop, through the virtual address, and must succeed at the first attempt.
func (k kubernetes) kubectl(args string) string {
	k.t.Helper()
	out, err := k.Laptop(fmt.Sprintf("env -u HTTPS_PROXY -u https_proxy kubectl --kubeconfig %s --cache-dir %[1]s.cache "+
		"--request-timeout 20s %s", k.kubeconfig, args))
	if err != nil {
		k.t.Fatalf("kubectl %s: %v\n%s", args, err, out)
	}
	return strings.TrimSpace(out)
}

// leaders returns the holders of the leader leases. Each names a host and one run of its process.
func (k kubernetes) leaders() string {
	k.t.Helper()
	return k.kubectl("-n kube-system get lease kube-controller-manager kube-scheduler " +
		"-o 'jsonpath={.items[*].spec.holderIdentity}'")
}

// undisturbed requires that f costs the hosts' k3s neither a restart nor a taint, and nobody a lease.
func (k kubernetes) undisturbed(what string, hosts []*Host, f func()) {
	k.t.Helper()
	state := func() string {
		all := k.leaders()
		for _, h := range hosts {
			all += "\n" + h.Run("systemctl show k3s -p InvocationID -p ActiveState") +
				k.kubectl("get node "+h.Name+" -o 'jsonpath={.spec.taints}'")
		}
		return all
	}
	k.Logf("%s", what)
	before := state()
	f()
	if after := state(); after != before {
		k.t.Fatalf("%s: before:\n%s\nafter:\n%s", what, before, after)
	}
}

func (k kubernetes) promote(h *Host) {
	k.t.Helper()
	h.Run("shimctl wait")
	if primary, _ := k.Primary(); primary != h {
		h.Run("shimctl promote " + h.Name + " && shimctl wait")
	}
}

// Node1 is installed first, so it holds the leader leases throughout.
func TestK3s_KeepsItsDatastore(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, "docs/set-up/k3s.md")
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	for _, h := range s.Servers() {
		h.Run("shimctl k3s install-command | sh")
		s.AwaitNodes(h)
	}
	k := kubernetes{s, filepath.Join(s.Share(), "kubeconfig")}
	s.Node2.Run("shimctl k3s kubeconfig >/lab/share/kubeconfig")
	if config, err := os.ReadFile(k.kubeconfig); err != nil || !strings.Contains(string(config), VIP+":7443") {
		t.Fatalf("the kubeconfig is not for the virtual address: %v", err)
	}
	checkAgentCommand(t, s)
	for _, h := range s.Servers() {
		h.Until("k3s kubectl get node " + h.Name + " -o 'jsonpath=taints={.spec.taints}' | grep -x taints=")
	}
	if leaders := k.leaders(); strings.Count(leaders, s.Node1.Name) != 2 {
		t.Fatalf("the leaders are %s", leaders)
	}

	k.promote(s.Node1)
	k.undisturbed("the primary's kineshim is stopped", s.Servers(), func() {
		s.Node1.Run("systemctl stop kineshim")
		time.Sleep(taintAfter)
	})
	k.undisturbed("it is started and promoted, and both are restarted", s.Servers(), func() {
		s.Node1.Run("systemctl start kineshim")
		k.promote(s.Node1)
		s.Node2.Run("systemctl restart kineshim && shimctl wait")
		s.Node1.Run("systemctl restart kineshim && shimctl wait")
		time.Sleep(leaseExpiry)
	})
	checkSingleEndpoint(k, page)

	k.promote(s.Node2)
	k.undisturbed("the primary loses power", []*Host{s.Node1}, func() {
		s.Node2.PowerOff()
		time.Sleep(leaseExpiry)
	})
}

// checkAgentCommand requires that agents get the cluster's version, and a token of their own.
func checkAgentCommand(t *testing.T, s *Site) {
	t.Helper()
	const files = "/var/lib/rancher/k3s/server/"
	_, password, _ := strings.Cut(s.Node1.Run("cat "+files+"token"), "::server:")
	version := s.Node1.Run("k3s kubectl get node node1 -o 'jsonpath={.status.nodeInfo.kubeletVersion}'")
	command := s.Node2.Run("shimctl k3s install-command --agent", "INSTALL_K3S_VERSION="+version+" ",
		"K3S_URL=https://"+VIP+":7443 ", "K3S_TOKEN="+s.Node1.Run("cat "+files+"agent-token")+" ")
	if password == "" || strings.Contains(command, password) {
		t.Error("agents get the server token")
	}
	s.Witness.Run("! grep -rqF " + password + " /var/lib/raftwitness /etc/raftwitness")
}

// checkSingleEndpoint gives Node2's k3s only its local endpoint, as in an older cluster. The virtual
// address must avoid it while it reconnects. Then the docs give it both endpoints again.
func checkSingleEndpoint(k kubernetes, page *Page) {
	h := k.Node2
	k.promote(k.Node1)
	h.Run("sed -i '/^datastore-endpoint/s/,.*//' /etc/rancher/k3s/config.yaml.d/kineshim.yaml; systemctl restart k3s")
	k.AwaitNodes(h)
	h.Run("shimctl doctor --wide || true", "k3s has only one datastore endpoint")
	since := k.Node1.Run("date +@%s")
	h.Run("systemctl stop kineshim")
	k.Node1.Until("journalctl -u kineshim --since "+since, "the API server is not connected to its datastore")
	time.Sleep(taintAfter) // the API server now waits about half a minute between attempts to reconnect
	h.Run("systemctl start kineshim")
	k.promote(h)
	for range 5 {
		k.kubectl("get leases,serviceaccounts,configmaps,secrets,pods,nodes,services --all-namespaces --request-timeout 5s")
	}
	h.Run(page.Block("shimctl k3s configure\nsystemctl restart k3s"), "Wrote")
	k.AwaitNodes(h)
	h.Run("shimctl doctor --wide || true", "k3s has a second datastore endpoint")
}

// RKE2 mounts the three files one by one, and k0s reads them as another user. curl stands in for the
// API server: like that, it reads them for each connection.
func TestK3s_OtherDistributionsKeepTheirCertificate(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, "docs/set-up/k3s.md")
	s.InstallPackages()
	s.CreateCluster("--vip " + VIP)
	for _, h := range s.Servers() {
		h.Write("/root/more.yaml", page.File("vip_etcd"))
		h.Run("cat /root/more.yaml >>/etc/kineshim/kineshim.yaml\n" + page.Block("shimctl wait"))
	}
	h := s.Node1
	const clients = "/var/lib/kineshim/clients"
	connect := func(dir string) string {
		return fmt.Sprintf("curl -sSf --cacert %[1]s/ca.crt --cert %[1]s/k3s.crt --key %[1]s/k3s.key https://%s:2379/health",
			dir, VIP)
	}
	h.Run("mkdir /pod; for f in ca.crt k3s.crt k3s.key; do touch /pod/$f; " +
		"mount --bind -o ro " + clients + "/$f /pod/$f; done")
	h.Run("apt-get install -y -qq acl; useradd --system kube-apiserver")
	h.Write("/etc/k0s/k0s.yaml", page.File("externalCluster"))
	h.Run("! shimctl doctor", "who can't read the certificate")
	h.Run(page.Block("setfacl"))
	const asK0s = "setpriv --reuid kube-apiserver --regid 0 --clear-groups "

	h.Run("cp -r /pod /root/before; shimctl certificates renew")
	h.Until("! " + connect("/root/before"))
	for _, step := range []string{"true", "systemctl restart kineshim && shimctl wait", "systemctl stop kineshim"} {
		h.Run(step)
		h.Until(connect("/pod"))
		h.Run(asK0s + connect(clients))
	}
	h.Run("systemctl start kineshim && shimctl wait")
	if out := h.Run("shimctl doctor --wide || true", "k0s's API server can read"); strings.Contains(out, "chmod 600") {
		t.Error("doctor advises to remove the permission")
	}
	readable := h.Run("find /var/lib/kineshim -type f -exec " + asK0s + "test -r {} ';' -print | sort")
	if want := fmt.Sprintf("%[1]s/ca.crt\n%[1]s/k3s.crt\n%[1]s/k3s.key", clients); readable != want {
		t.Errorf("k0s's user can read:\n%s", readable)
	}
}
