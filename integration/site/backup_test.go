package site

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// shopNamespace is what the manual's examples delete and bring back.
const shopNamespace = `apiVersion: v1
kind: Namespace
metadata: {name: shop}
---
apiVersion: v1
kind: ConfigMap
metadata: {name: prices, namespace: shop}
data: {index.html: tea costs 3}
---
apiVersion: v1
kind: Service
metadata: {name: prices, namespace: shop}
spec: {type: NodePort, selector: {app: prices}, ports: [{port: 80, nodePort: 30081}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: prices, namespace: shop}
spec:
  selector: {matchLabels: {app: prices}}
  template:
    metadata: {labels: {app: prices}}
    spec:
      terminationGracePeriodSeconds: 1
      nodeSelector: {kubernetes.io/hostname: node1}
      volumes: [{name: page, configMap: {name: prices}}]
      containers:
      - name: web
        image: ` + ContainerImage + `
        args: [httpd, -f, -h, /www]
        volumeMounts: [{name: page, mountPath: /www}]
`

const (
	registriesFile = "/etc/rancher/k3s/registries.yaml"
	// hostFilesCopied is doctor's finding.
	hostFilesCopied = "configuration files is up to date"
)

// exampleMoment matches the times in docs/recover/restore.md's commands.
var exampleMoment = regexp.MustCompile(`--at ("[^"]+"|\w+)`)

// now returns a function that puts the present into a command, in place of its example.
func (h *Host) now() func(command string) string {
	h.site.t.Helper()
	time.Sleep(3 * time.Second) // a change's time is known to about a second
	at := h.Run("date '+%F %T'; sleep 1")
	return func(command string) string { return exampleMoment.ReplaceAllLiteralString(command, `--at "`+at+`"`) }
}

// mountNAS mounts the share where docs/set-up/backup.md has it.
func (s *Site) mountNAS() {
	s.t.Helper()
	for _, h := range s.Servers() {
		h.Run("mkdir /mnt/nas; mount --bind /lab/nas /mnt/nas; chown kineshim /mnt/nas")
	}
}

func TestBackup_UndoesMistakesAndRecoversOnNewMachines(t *testing.T) {
	page := ReadPage(t, "docs/set-up/backup.md")
	applications := ReadSection(t, "docs/set-up/applications.md", "Settings")
	restore := ReadPage(t, "docs/recover/restore.md", "Restore a volume", "Get one table back")
	s := NewFrom(t, K3s)
	s.Node1.Write("/root/shop.yaml", shopNamespace)
	s.Node1.Run("k3s kubectl apply -f /root/shop.yaml")
	awaitShop := func() {
		t.Helper()
		s.Node1.Until("curl -sf -m 2 http://"+s.Node1.Address+":30081", "tea costs 3")
	}
	s.Node1.Run(applications.Block("shop.password"))
	psql := "PGPASSWORD=" + s.Node1.Run("cat /etc/kineshim/shop.password") + " " + applications.Command("psql")
	s.Node1.Run(psql + " -c 'CREATE TABLE sold AS SELECT 4711'")
	uid := s.Node1.Run(clusterUID)
	s.Node1.awaitForecasts()
	awaitShop()

	for _, h := range s.Servers() {
		h.Write(registriesFile, "# of "+h.Name+"\n")
	}
	s.mountNAS()
	key := regexp.MustCompile(`AGE-SECRET-KEY-\S+`).FindString(s.Node2.Run(page.Command("setup /mnt/nas"), "Verified"))
	s.Node1.Run("shimctl status --wide", "backup to /mnt/nas")
	s.Node1.Run("systemctl restart --no-block kineshim-checks") // as its timer does
	s.Node1.Until("shimctl doctor --wide || true", hostFilesCopied)
	s.Node1.Run(page.Block("backup verify"), "History", "shop", "Verified")

	s.Logf("undo deletions")
	then := s.Node1.now()
	s.Node1.Run("k3s kubectl delete configmap -n shop prices")
	s.Node1.Run(then(restore.Block("configmap/shop/prices")), "configmap/prices created")
	s.Node1.Run("k3s kubectl delete namespace shop")
	s.Node1.Run(then("shimctl backup show --at 10m "+restore.Command("--namespace")), "kind: Deployment")
	s.Node1.Run(answer("undelete", restore.Command("backup undelete shop")),
		"Created namespaces/shop", "Created deployments/prices", "Created services/prices")
	awaitShop()

	s.Logf("go back to a moment")
	then = s.Node1.now()
	s.Node1.Run("k3s kubectl create configmap later; k3s kubectl delete deployment -n shop prices")
	s.makePrimary(s.Node1)
	Wait(s.Node1.Start(restore.Command("stop k3s")), s.Node2.Start(restore.Command("stop k3s")))
	s.Node1.Run(answer("replace all keys", then(restore.Command(`restore --at "`))), "Restored")
	s.Node2.Run(restore.Command("k3s repair"))
	Wait(s.Node1.Start(restore.Command("start k3s")), s.Node2.Start(restore.Command("start k3s")))
	s.Node1.Until("k3s kubectl get deployment -n shop prices && ! k3s kubectl get configmap later")
	awaitShop()

	s.Logf("restore a database")
	s.Node1.Run(psql + " -c 'DROP TABLE sold'")
	s.makePrimary(s.Node1)
	s.Node1.Run(answer("replace shop", then(restore.Command("--database shop"))), "Restored")
	s.Node1.Run(psql+" -c 'TABLE sold' -c 'INSERT INTO sold VALUES (815)'", "4711")
	s.Node1.Run(restore.Command("backup now"), "dump of the database shop")

	s.Logf("a trial beside the cluster needs another address")
	s.Node1.Run("shimctl wait")
	s.PowerOn(s.Spare)
	s.Spare.Install("kineshim")()
	s.Spare.Write("/root/recovery-key", key+"\n")
	s.Spare.Run("mkdir /mnt/nas; mount --bind /lab/nas /mnt/nas")
	s.Spare.fails(1, restore.Command("init --from"), "is in use", "--vip")
	s.Spare.Run(restore.Command("init --from")+" --vip 192.168.1.51 --dry-run; test ! -e /var/lib/kineshim/recovery",
		"would")

	s.Logf("all machines are lost, and the new servers have other addresses")
	s.Node1.Address = "192.168.1.20"
	s.Node2.Address = "192.168.1.21"
	for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
		h.Reinstall()
	}
	s.InstallPackages()
	s.mountNAS()
	s.Node1.Run("find /mnt/nas -type f -exec sha256sum {} + >/root/before")
	s.Node1.Write("/root/recovery-key", key+"\n")
	s.Join(s.Node1.Run(restore.Block("init --from"), "database  shop", VIP, "install-command",
		"node2"+registriesFile+"  (not the same"))
	s.Node1.Run("test ! -e " + registriesFile)
	s.Node1.Run("cd /etc/kineshim/files.from-backup; stat -c '%U %a' . node2"+registriesFile+"; cat node2"+registriesFile,
		"root 700", "root 600", "# of node2")
	s.Node1.Run(restore.Command("cp -r")+"; cat "+registriesFile, "# of node1")
	for _, h := range s.Servers() {
		h.Run(restore.Command("install-command"))
	}
	s.AwaitNodes(s.Servers()...)
	for _, h := range s.Servers() {
		h.Run(clusterUID, uid)
		h.requireK3sPassesDoctor()
		h.Run("! grep -rqsF " + key + " /var/lib/kineshim /etc/kineshim")
	}
	awaitShop()
	s.Node1.Run(psql+" -c 'TABLE sold'", "4711", "815")
	s.Node2.awaitForecasts()
	s.Node2.Until("shimctl workloads", "shop/prices")
	s.Node1.Run("test ! -e /var/lib/kineshim/recovery; test -s /etc/kineshim/kineshim.yaml.from-backup")
	s.Node2.Run(page.Command("backup verify"), "Verified")
	if list := s.Node1.Run(page.Command("backup list"), "current"); strings.Count(list, "History ") != 3 {
		t.Error("want the first history, the restored one, and the new cluster's")
	}
	s.Node1.Run("sha256sum --quiet -c /root/before; shimctl status")
	restore.RequireAllUsed("shimctl volumes") // TestVolumeBackup runs those
	page.RequireAllUsed("s3://", "sftp://")   // make backup-test has those servers
}
