package site

import (
	"strings"
	"testing"
)

const (
	k3sDropIn = "/etc/rancher/k3s/config.yaml.d/kineshim.yaml"
	k3sServer = "/var/lib/rancher/k3s/server"
	migrated  = "now uses kineshim, with the same cluster"
	// clusterUID prints what identifies a Kubernetes cluster.
	clusterUID = "k3s kubectl get namespace kube-system -o jsonpath={.metadata.uid}"
)

// answer returns a command that gets a confirmation on its standard input.
func answer(phrase, command string) string { return "echo '" + phrase + "' | " + command }

// fails runs a command that must exit with the code, and print the texts.
func (h *Host) fails(code int, command string, prints ...string) {
	h.site.t.Helper()
	out, got := h.Try(command)
	if got != code {
		h.site.t.Fatalf("exit code %d, want %d", got, code)
	}
	h.site.must(contains(out, prints))
}

// requireK3sPassesDoctor ignores doctor's other findings, such as the lab's slow disks.
func (h *Host) requireK3sPassesDoctor() {
	h.site.t.Helper()
	out := h.Run("shimctl doctor --wide | grep \"k3s's datastore\" || true", "match the datastore")
	if strings.Contains(out, "FAIL") {
		h.site.t.Fatal("doctor has found a problem with k3s")
	}
}

func TestMigrate(t *testing.T) {
	t.Parallel()
	page := ReadPage(t, "docs/start/migrate.md")
	cases := []struct {
		name string
		run  func(*testing.T, *Site, *Page)
	}{
		{"SQLite", migrateFromSQLite}, {"EmbeddedEtcd", migrateFromEtcd},
		{"SeveralEtcdServers", migrateFromSeveralEtcdServers},
		{"ExternalDatabase", migrateFromDatabase}, {"WrongStart", recoverFromWrongStart},
	}
	passed := 0
	for _, c := range cases {
		t.Run(c.name, func(t *testing.T) {
			s := New(t, WithPostgres)
			s.InstallPackages()
			c.run(t, s, page)
			passed++
		})
	}
	if passed == len(cases) {
		page.RequireAllUsed()
	}
}

// migrateCommand is the one without flags, which a fragment can't select.
func migrateCommand(page *Page) string {
	return page.Exactly("sudo shimctl k3s migrate")
}

func migrateFromSQLite(t *testing.T, s *Site, page *Page) {
	h := s.Node1
	h.Run("curl -sfL https://get.k3s.io | K3S_TOKEN=from-the-start sh -s - server")
	s.AwaitNodes(h)
	h.Deploy()
	s.Join(h.Run(page.Command("kineshim init"), "shimctl k3s migrate"))
	h.Run(page.Command("import --dry-run"), "keys at revision")
	h.Run(page.Command("migrate --dry-run")+"; test ! -e "+k3sServer+"/db/kineshim", "Nothing has changed")
	h.fails(1, answer("no", migrateCommand(page)), "nothing has changed")

	s.Logf("k3s doesn't start with kineshim: the migration goes back")
	const broken = "/etc/systemd/system/k3s.service.d/broken.conf"
	h.Write(broken, "[Service]\nRestartSec=1\nExecStartPre=/usr/bin/test ! -e "+k3sDropIn+"\n")
	h.fails(1, migrateCommand(page)+" --yes", "k3s exits at every start", "rolled back")
	h.Run("rm " + broken + "; grep -x K3S_TOKEN=from-the-start /etc/systemd/system/k3s.service.env")
	h.Run("k3s kubectl create configmap after-rollback")

	s.Logf("the power fails during the migration, on the standby")
	s.makePrimary(s.Node2)
	h.Run("shimctl k3s migrate --yes >/root/out & " +
		"until grep -qs '^Backing up' /root/out; do kill -0 $!; sleep 0.01; done; kill -9 $!")
	h.PowerOff()
	s.PowerOn(h)
	h.Until("shimctl wait; shimctl doctor --wide || true", "shimctl k3s migrate has not finished")
	h.fails(3, "systemctl is-active k3s")
	if out := h.Run(answer("migrate", migrateCommand(page)), "was interrupted", migrated); strings.Contains(out, "-wal") {
		t.Error("migrate warns of a WAL that k3s has closed")
	}
	h.Run(page.Command("get pods"), "shop")
	h.Try(page.Command("shimctl doctor"))
	h.requireK3sPassesDoctor()
	h.Run("k3s kubectl get configmap after-rollback; grep from-the-start " + k3sDropIn)
	h.Run(migrateCommand(page), "already uses kineshim")

	s.Node2.Run(page.Command("install-command"))
	s.AwaitNodes(s.Node2)
	s.Node2.Run("k3s kubectl create configmap in-kineshim")
	leave := answer("leave", page.Exactly("sudo shimctl k3s leave"))
	h.fails(5, leave, "k3s on 192.168.1.11 still uses kineshim")
	s.Node2.Run(page.Command("disable --now k3s"))
	h.Run(leave, "now uses SQLite")
	h.Run("systemctl stop kineshim; k3s kubectl get configmap in-kineshim")
	h.Run(page.Command("delete node"))
	h.CheckApplication()
}

func migrateFromEtcd(t *testing.T, s *Site, page *Page) {
	h := s.Node1
	h.Write("/etc/rancher/k3s/config.yaml", "agent-token: for-agents\netcd-snapshot-retention: 10\n")
	h.Run("curl -sfL https://get.k3s.io | sh -s - server --cluster-init")
	s.AwaitNodes(h)
	h.Deploy()
	const marks = "k3s kubectl get node node1 -o jsonpath='{.metadata.finalizers}{.metadata.labels}'"
	h.Until(marks, "managed-etcd-controller", "node-role.kubernetes.io/etcd")
	s.Join(h.Run(page.Command("kineshim init"), "shimctl k3s migrate"))
	h.Run(answer("migrate", migrateCommand(page)), migrated, "no longer takes scheduled or S3 snapshots")
	if out := h.Run(marks, "control-plane"); strings.Contains(out, "etcd") {
		t.Fatal("the Node still has etcd's finalizer or role")
	}
	h.requireK3sPassesDoctor()
	h.Run("shimctl doctor --wide || true", "k3s ignores etcd-snapshot-retention")
	h.Run("k3s kubectl create configmap in-kineshim")

	h.Run(answer("undo", page.Command("--undo")), "has its old datastore again")
	h.fails(1, "k3s kubectl get configmap in-kineshim", "NotFound")
	h.Until(marks, "managed-etcd-controller")
	h.fails(5, migrateCommand(page), "already has a copy of this cluster")
	h.Run(answer("replace all keys", page.Command("migrate --replace")), migrated)
	h.Run("k3s kubectl delete node node1 --timeout 20s && k3s kubectl create configmap in-kineshim")

	s.Logf("back to embedded etcd, with kineshim on its port")
	h.Run("sed -i s/127.0.0.1:2385/127.0.0.1:2379/ /etc/kineshim/kineshim.yaml " + k3sDropIn +
		"; systemctl restart kineshim; shimctl wait")
	h.Run(answer("leave", page.Command("leave --to etcd")), "Stopping kineshim", "now uses embedded etcd")
	h.Run("k3s kubectl get configmap in-kineshim; test -d " + k3sServer + "/db/etcd/member")
	s.AwaitNodes(h)
	h.CheckApplication()
}

// writer creates ConfigMaps until it is killed, and lists those that were acknowledged.
const writer = `for ((i = 0; ; i++)); do
	k3s kubectl create configmap written-$i --request-timeout 1s -o name >>/root/acknowledged
	sleep 0.1
done`

func migrateFromSeveralEtcdServers(t *testing.T, s *Site, page *Page) {
	const install = "curl -sfL https://get.k3s.io | sh -s - server --token shared "
	s.Node1.Run(install + "--cluster-init")
	s.AwaitNodes(s.Node1)
	s.Node2.Run(install + "--server https://" + s.Node1.Address + ":6443")
	s.AwaitNodes(s.Node2)
	s.Node1.Until("k3s kubectl get nodes -l node-role.kubernetes.io/control-plane", s.Node2.Name)
	s.Join(s.Node1.Run(page.Command("kineshim init")))

	s.Node1.Write("/root/writer.sh", writer)
	s.Node1.Run("systemd-run --unit writer bash /root/writer.sh")
	s.Node1.Until("grep -c . /root/acknowledged")
	s.Node2.Run(page.Command("disable --now k3s"))
	migrate := answer("migrate", migrateCommand(page))
	s.Node1.Run(migrate, migrated, "Keep k3s stopped on node2")
	s.Node1.Run("systemctl stop writer")

	s.Node2.Run(migrate, "Nothing will be imported", migrated)
	s.Node1.Run("cp /root/acknowledged /lab/share/")
	s.Node2.Run("xargs k3s kubectl get </lab/share/acknowledged")
	s.Node2.requireK3sPassesDoctor()

	s.Logf("k3s's connection with its own etcd CA causes no warning")
	log := s.Node1.Run("journalctl -u kineshim --grep 'a client'", "a client rejected our certificate")
	if strings.Contains(log, "refused a client") {
		t.Error("kineshim warns of a healthy k3s")
	}
}

func migrateFromDatabase(t *testing.T, s *Site, page *Page) {
	s.Node2.Run(`v=$(ls /usr/lib/postgresql); pg_createcluster $v old -p 5440 -o listen_addresses='*' -o fsync=off
echo 'host all all 192.168.1.0/24 trust' >>/etc/postgresql/$v/old/pg_hba.conf; pg_ctlcluster $v old start`)
	for _, h := range s.Servers() {
		h.Run("curl -sfL https://get.k3s.io | sh -s - server --token shared " +
			"--datastore-endpoint 'postgres://postgres@" + s.Node2.Address + ":5440/k3s?sslmode=disable'")
		h.Until("k3s kubectl get nodes -l node-role.kubernetes.io/control-plane", h.Name)
	}
	uid := s.Node1.Run(clusterUID)
	s.Join(s.Node1.Run(page.Command("kineshim init")))
	migrate := answer("migrate", migrateCommand(page))
	s.Node1.Run(page.Command("migrate --dry-run"), "Warning: k3s still runs with the old datastore on node2")
	s.Node1.fails(5, migrate, "k3s still runs with the old datastore on node2")
	s.Node2.Run(page.Command("disable --now k3s"))
	s.Node1.Run(migrate, migrated, "Keep k3s stopped on node2")
	s.Node1.Run("k3s kubectl create configmap in-kineshim")
	s.Node2.Run(migrate, "Nothing will be imported", migrated)
	s.Node2.Run("pg_ctlcluster $(ls /usr/lib/postgresql) old stop; k3s kubectl get configmap in-kineshim; "+
		"systemctl is-enabled k3s; "+clusterUID, uid)
	s.Node2.requireK3sPassesDoctor()
}

func recoverFromWrongStart(t *testing.T, s *Site, page *Page) {
	h := s.Node1
	s.InstallK3s(h)
	h.Deploy()
	uid := h.Run(clusterUID)
	s.CreateCluster("")
	h.Write("/etc/rancher/k3s/config.yaml", `datastore-endpoint: https://127.0.0.1:2379
datastore-cafile: /var/lib/kineshim/clients/ca.crt
datastore-certfile: /var/lib/kineshim/clients/k3s.crt
datastore-keyfile: /var/lib/kineshim/clients/k3s.key
token: a-new-token
`)
	h.Run("systemctl restart k3s; grep a-new-token " + k3sServer + "/token")
	h.fails(1, "k3s kubectl get daemonset shop", "NotFound")

	h.fails(5, migrateCommand(page), "add --replace")
	h.Run(answer("replace all keys", page.Command("migrate --replace")), "no token on this server decrypts", migrated)
	h.Run("systemctl restart k3s; shimctl snapshot status "+k3sServer+"/db/kineshim/*/replaced.snap; "+clusterUID, uid)
	h.requireK3sPassesDoctor()
	h.CheckApplication()
}
