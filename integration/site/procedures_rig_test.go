package site

import (
	"fmt"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/appstatus"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

// The directories are below /var/lib, which is a host's only file system that isn't an overlay.
const (
	otherDataDir = "/var/lib/disk2/kineshim"
	otherStorage = "/var/lib/disk2/volumes"
)

// customStage has k3s as people configure it. Only node1 is given the options. Volumes can't be part
// of a stage, because a copied directory isn't backed up.
var customStage = Stage{Name: "custom", Build: (*Site).buildCustom, Await: K3s.Await}

func (s *Site) buildCustom() {
	s.addImage("sqlite", cashierImage, runsBusybox)
	s.InstallPackages()
	for _, h := range s.Servers() {
		h.prepareDataDir()
	}
	s.Node1.Run("install -d -m 700 /home/admin/.kube")
	s.Node1.Write("/etc/rancher/k3s/config.yaml",
		"default-local-storage-path: "+otherStorage+"\nwrite-kubeconfig: /home/admin/.kube/config\n")

	joins := JoinCommands(s.Node1.Run("kineshim init --k3s --vip " + VIP + " --data-dir " + otherDataDir))
	Wait(s.Node2.Start(joins[0]+" --data-dir "+otherDataDir), s.Witness.Start(joins[1]))
	for _, h := range s.Servers() {
		h.Run("shimctl k3s install-command | sh")
		s.AwaitNodes(h)
	}
	s.Node2.awaitForecasts()

	Wait(s.Node1.equip(), s.Node2.equip())
	s.Node1.Run("shimctl backup setup /mnt/nas/kineshim")
	s.Node1.Run("shimctl database create wiki --secret default/wiki-db")
	s.Node1.Until(inWiki("CREATE TABLE pages AS SELECT 1 AS n"))
}

// prepareDataDir follows docs/reference/programs.md.
func (h *Host) prepareDataDir() {
	h.Write("/etc/systemd/system/kineshim.service.d/data.conf", "[Service]\nReadWritePaths="+otherDataDir+"\n")
	h.Run("install -d -m 700 -o kineshim -g kineshim " + otherDataDir + "; systemctl daemon-reload")
}

// inWiki returns a command that runs SQL as an application would, with nothing but its Secret.
func inWiki(sql string) string {
	return `PGCONNECT_TIMEOUT=5 psql "$(kubectl get secret wiki-db -o jsonpath={.data.uri} | base64 -d)" -qAtc '` +
		sql + `'`
}

// featured is a site with every feature.
type featured struct {
	*bank
	vip string
	// holder has the volumes.
	holder *Host
}

// newFeatured leaves it to the test to call enableFeatures.
func newFeatured(t *testing.T) *featured {
	s := &featured{bank: newBankFrom(t, customStage, otherStorage), vip: VIP}
	s.holder = s.Node1
	s.installPlugs()
	return s
}

// disableFeatures switches off what is stored in the datastore, and is on by default.
func (s *featured) disableFeatures() {
	s.Node1.Run("shimctl workloads disable; shimctl images disable")
}

func (s *featured) enableFeatures() {
	s.Node1.Run("shimctl workloads enable; shimctl images enable; shimctl backup setup --volumes; " + runUnit)
	s.Node1.Run("shimctl maintenance window Sunday 03:00-05:00 UTC")
	s.awaitBackups(s.Node2)
	s.awaitHealthy()
}

// requireEverythingWorks checks each feature by its effect. Every new feature joins it.
func (s *featured) requireEverythingWorks() {
	s.t.Helper()
	s.AwaitNodes(s.Servers()...)
	s.awaitHealthy()

	s.Logf("Kubernetes and a database accept writes at the virtual address")
	s.Node2.Until("kubectl --server https://" + s.vip + ":7443 label --overwrite secret wiki-db checked=yes")
	s.Node2.Run(inWiki("INSERT INTO pages VALUES (4710); SELECT sum(n) FROM pages"), "4711")

	s.Logf("both are backed up")
	s.Node2.Run("shimctl backup now; shimctl backup show secret/default/wiki-db | grep checked")
	s.Node2.Run("shimctl backup export --database wiki backup.dump; pg_restore -f - backup.dump | grep -x 4710")

	s.Logf("pods and volumes move, and the timer's job backs the volumes up")
	s.requirePodsAndVolumesMove()
	s.backUp(s.holder, hourPasses+runUnit)

	s.Logf("the other server would recover them")
	s.holder.Run("kubectl annotate pvc --all kineshim/recover=1d")
	s.other(s.holder).Until(runUnit+"; shimctl workloads", appstatus.Recovers)

	for _, h := range s.Servers() {
		h.Run("systemctl restart kineshim-images; shimctl images pull", "has the images")
		h.AwaitCondition(healthcode.VolumeRestoreUnready, h.Name, health.OK)
		s.requireAlarmArrives(h, "shimctl notify test")
	}
	s.requireAlarmArrives(s.Witness, "raftwitness notify-test")
	s.awaitHealthy()

	s.Logf("the update window is still set, and both servers restart in turn")
	s.Node2.Run("shimctl maintenance window", "Sunday 03:00-05:00 UTC")
	s.Node2.Run("shimctl maintenance restart --yes", "has succeeded")
}

// requirePodsAndVolumesMove empties the holder. Its pods are evicted with kineshim's own identity.
func (s *featured) requirePodsAndVolumesMove() {
	s.t.Helper()
	from, to := s.holder, s.other(s.holder)
	const nodesOfWeb = "kubectl get pods -l app=web -o jsonpath='[{..nodeName}]'"
	to.Write("/root/web.yaml", fmt.Sprintf(workloadFormat, "Deployment", "web", 2, webPort, "stateless", "60"))
	to.Run("kubectl create -f web.yaml; kubectl rollout status deployment web --timeout 2m; "+nodesOfWeb, from.Name)

	advice := from.Run("shimctl maintenance start")
	to.Until(nodesOfWeb, "["+to.Name+" "+to.Name+"]")
	s.moveVolumes(s.advisedOn(to, advice)[0])
	from.Run("shimctl maintenance end")
}

// moveVolumes runs a move on the server that isn't the holder.
func (s *featured) moveVolumes(command string) {
	s.t.Helper()
	s.holder = s.other(s.holder)
	s.holder.Run(answer("restart pods", command))
	s.awaitCashiers(s.holder)
}

func (s *featured) requireAlarmArrives(h *Host, command string) {
	s.t.Helper()
	s.inbox.unchecked()
	h.Run(command)

	for _, m := range s.inbox.unchecked() {
		if m.Kind == alarm.Trial {
			return
		}
	}
	s.t.Fatalf("no test alarm has arrived from %s", h.Name)
}
