package site

import (
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/e2e/upgrade"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

func TestUpdates_UpgradeRunningDaemons(t *testing.T) {
	s, page := &shop{Site: New(t, WithPostgres)}, ReadPage(t, "docs/operate/upgrade.md")
	s.installFrom(s.buildPreviousPackages())
	s.CreateCluster("--vip " + VIP)
	s.receiveAlarms()
	checkWrites := s.writeKeys()

	s.installFrom("/lab/dist")
	s.Node1.Run("shimctl wait --for healthy") // the first scrub
	s.Witness.Run(page.Command("restart raftwitness"))
	s.Node1.Type("restart both", page.Command("maintenance restart"), "node2 is back", "node1 is back", "has succeeded")

	for _, h := range s.Servers() {
		h.Run("cmp /usr/bin/kineshim /proc/$(systemctl show --value -p MainPID kineshim)/exe")
		h.Until("shimctl status --check", "has succeeded")
	}
	checkWrites()
	s.requireNoAlarm()
}

func TestUpdates_FirstServerDoesNotReturn(t *testing.T) {
	s, page := &shop{Site: New(t, WithPostgres)}, ReadPage(t, updatesPage)
	s.InstallPackages()
	s.CreateCluster("--vip " + VIP)
	s.receiveAlarms()
	checkWrites := s.writeKeys()
	second, first := s.Primary()
	first.Run(hurryRestarts + "; shimctl wait --for healthy")

	const identity = bootID + "; systemctl show -p InvocationID kineshim"
	before := second.Run(identity)
	reboot := page.Command("restart --reboot") + " --yes"

	s.Logf("a mistake in the other server's file stops it before any action")
	first.Run("echo 'no_such_key: 1' >>/etc/kineshim/kineshim.yaml")
	second.fails(1, reboot, first.Name+" might not start again", "no_such_key")
	first.Run("sed -i /no_such_key/d /etc/kineshim/kineshim.yaml")
	second.Run(page.Command("--cancel") + "; shimctl wait --for healthy")

	s.Logf("the command's own server reboots, and stays away")
	first.Reboot(reboot + " --wait 1m")
	first.PowerOff()
	second.fails(1, page.Command("--follow"), "has stopped", first.Name+" isn't back")
	s.await("the alarm names the server", func() string {
		m := s.inbox.last(alarm.Health)
		if slices.Contains(m.Codes, healthcode.RestartStopped) && strings.Contains(m.Text, "get "+first.Name+" running") {
			return ""
		}
		time.Sleep(retryEvery)
		return "the last one is: " + m.Text
	})
	second.fails(5, reboot, "in progress")
	second.fails(5, "shimctl k3s install-command --version v1.35.1+k3s1", "in progress")

	s.PowerOn(first)
	second.Until(reboot+" --dry-run", "could begin now")
	if after := second.Run(identity); after != before {
		t.Fatalf("%s has restarted", second.Name)
	}

	s.Logf("the remedy")
	second.Run(hurryRestarts)
	first.Reboot(reboot)
	second.Reboot("true")
	first.Run(page.Command("--follow")+"; shimctl wait --for healthy", "has succeeded")
	checkWrites()
}

func TestUpdates_WindowNeedsNobody(t *testing.T) {
	s, page := newShop(t), ReadSection(t, updatesPage, "Unattended")
	s.installPlugs()
	s.gather(s.Node2)
	checkWrites := s.writeKeys()
	node1Boot := s.Node1.Run(bootID)

	s.Node1.Run(windowIn(page, 3*time.Hour), "next opens")
	s.Node1.Run(ageCertificate(30))
	for _, h := range s.Servers() { // as dpkg replaces a file
		h.Run(`lib=$(echo /usr/lib/*/libssl.so.3); cp -p $lib $lib.new; mv $lib.new $lib; touch /run/reboot-required`)
		h.Run(hurryRestarts)
	}
	s.Node2.Run(page.Command("allow-reboot"))

	s.Logf("an exclusive pod that can't leave prevents a reboot")
	s.Node1.Run("k3s kubectl create pdb db --selector app=db --min-available 1")
	s.Node1.Until("shimctl status", "StatefulSet default/db would stay on it", "root hasn't created")
	s.Node1.Until("shimctl maintenance restart --reboot --dry-run", "StatefulSet default/db stops")
	s.Node1.Run("k3s kubectl delete pdb db")

	s.Logf("before the window, only the alarms wait")
	s.awaitCondition(healthcode.RenewalDue, s.Node1, health.Failing)
	time.Sleep(healthcode.Lookup(healthcode.CertificateExpiring).Grace + 10*time.Second) // the delay of that kind of alarm
	s.Node1.Run("! shimctl status --check", string(healthcode.RestartNeeded), "node2 will reboot")

	s.Node2.Reboot(windowIn(page, 0))
	s.Node1.Run("shimctl maintenance restart --follow", "by the update window has succeeded")

	s.Node1.Run(bootID, node1Boot)
	s.Node1.Run("openssl x509 -checkend $((300*86400)) -in /var/lib/rancher/k3s/server/tls/client-scheduler.crt")
	s.Node2.Run("test ! -e /run/reboot-required")
	for _, h := range s.Servers() {
		h.Run("grep libssl /proc/$(head -1 /var/lib/kineshim/pgdata/postmaster.pid)/maps >maps; ! grep deleted maps")
		h.Until("shimctl status --check")
	}
	s.awaitApplications(s.Node1)
	checkWrites()
	s.requireOneWriter()
	s.requireNoAlarm()

	s.Node2.Run(page.Command("window off"), "No update window")
	page.RequireAllUsed()
}

func TestUpdates_WindowIgnoresBrokenApplications(t *testing.T) {
	s, page := newShop(t), ReadSection(t, updatesPage, "Unattended")
	s.gather(s.Node2)
	s.deployBroken()
	for _, h := range s.Servers() {
		h.Run("touch /run/reboot-required; " + page.Command("allow-reboot"))
	}

	s.Node1.Run("shimctl wait --for healthy --ignore-restart-needed")
	s.requireRollingReboot(s.Node1, windowIn(page, 0), "by the update window has succeeded")

	s.Node1.Run("k3s kubectl get deployment movable pinned --no-headers | grep -c ' 0/1 '", "2")
	s.requireNoAlarm()
}

// node2 stays at the previous release. It takes the first turn of one run, and the second of the next.
func TestUpdates_RebootsBesidePreviousRelease(t *testing.T) {
	site := New(t, WithPostgres)
	site.installFrom(site.buildPreviousPackages())
	site.CreateCluster("--k3s --vip " + VIP)
	site.InstallK3s(site.Servers()...)
	site.Node2.awaitForecasts()

	Wait(site.Node1.Install("kineshim"), site.Witness.Install("raftwitness"))
	site.Witness.Run("systemctl restart raftwitness")
	site.Node1.Run("shimctl wait; systemctl restart kineshim")
	site.Node1.Until("shimctl status")
	site.Node2.Run("kineshim --version", upgrade.Previous.Name)

	s := deployShop(site)
	checkWrites := s.writeKeys()
	for _, second := range s.Servers() {
		s.makePrimary(second)
		second.Run("shimctl wait --for healthy --ignore-restart-needed")
		s.requireRollingReboot(second, detached+"shimctl maintenance restart --reboot --yes", "has succeeded")
	}

	checkWrites()
	s.requireNoAlarm()
}
