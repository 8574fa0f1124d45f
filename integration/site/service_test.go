package site

import (
	"strings"
	"testing"
)

func TestService_MaintenanceAndFailedStarts(t *testing.T) {
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.Node1.expectStatus("shimctl", "/etc/kineshim/kineshim.yaml doesn't exist", "kineshim init")
	s.Witness.expectStatus("raftwitness", "/etc/raftwitness/raftwitness.yaml doesn't exist", "raftwitness join")
	s.CreateCluster("--vip " + VIP)
	s.Node1.Run("shimctl version", "is at level 3")
	s.Node1.Run("systemctl show -p ControlGroup kineshim; systemctl show -p CPUWeight kineshim.slice",
		"=/kineshim.slice/kineshim.service", "CPUWeight=1000")
	s.Witness.Run("systemctl show -p ControlGroup raftwitness; systemctl show -p CPUWeight raftwitness.slice",
		"=/raftwitness.slice/raftwitness.service", "CPUWeight=1000")
	s.Node1.Put("before", "kept")

	s.restartWithoutWaiting()
	s.followMaintenancePage()
	s.breakStarts()

	s.Node1.Run("shimctl wait")
	s.Node2.CheckKey("before", "kept")
}

// restartWithoutWaiting stops the primary while the standby is still starting.
func (s *Site) restartWithoutWaiting() {
	primary, standby := s.Primary()
	standby.Run("systemctl restart kineshim")
	primary.Run("systemctl stop kineshim")
	standby.Run("shimctl wait --timeout 5s --for primary=" + standby.Name)
	standby.Put("handed over", "yes")
	primary.Run("systemctl start kineshim && shimctl wait")

	// A standby never catches up if its PostgreSQL hangs again whenever kineshim restarts it.
	primary, standby = standby, primary
	standby.Run("systemd-run --unit freezer sh -c 'while sleep 0.05; do pkill -STOP -u kineshim postgres; done'")
	primary.Until("! shimctl status --wide", "solo")
	primary.Run("systemctl stop --no-block kineshim")
	primary.Until("systemctl show -p StatusText kineshim", "still serving, and waiting for the standby")
	primary.Put("while stopping", "yes")
	primary.Until("systemctl show -p ActiveState -p Result kineshim", "ActiveState=inactive", "Result=success")
	primary.Run("journalctl -u kineshim -p warning -n 3", "stopping without a switchover")
	standby.Run("systemctl stop freezer")
	standby.Try("pkill -CONT -u kineshim postgres") // there is none in the middle of a restart
	primary.Run("systemctl start kineshim && shimctl wait")
	standby.CheckKey("while stopping", "yes")
}

func (s *Site) followMaintenancePage() {
	page := ReadPage(s.t, "docs/operate/maintenance.md", "Shut down for a UPS", "Change IP addresses",
		"Change the virtual address")
	wait := page.Command("shimctl wait")
	if primary, _ := s.Primary(); primary != s.Node1 {
		s.Node1.Run("shimctl promote node1")
	}
	s.Node1.Run(wait)
	s.Node1.Run(page.Block("promote node2"), "armed")
	s.Node1.Run(page.Block("systemctl restart kineshim"), "armed")
	s.Node2.Reboot(page.Command("sudo reboot"))
	s.Node1.Run(wait)
	s.Witness.Reboot("reboot")
	s.Node1.Run(wait)
	s.Node2.Run("shimctl wait --timeout 1s --for primary=node1")

	s.Node1.Run(page.Command("shimctl pause"))
	if out, code := s.Node2.Try(wait + " --timeout 3s"); code != 3 || !strings.Contains(out, "paused") {
		s.t.Fatalf("exit code %d while failover is paused", code)
	}
	s.Node1.Run(page.Command("shimctl resume") + " && " + wait)

	s.Node2.Run(page.Command("systemctl stop kineshim"))
	s.Node1.SetCable(false)
	s.Node1.Until("! shimctl status --wide", "silent")
	s.Node1.Put("without a network", "yes")
	s.Node1.SetCable(true)
	s.Node2.Run(page.Block("systemctl start kineshim"), "armed")
	page.RequireAllUsed()
}

// expectStatus waits until the status command exits with code 1 and prints the texts.
func (h *Host) expectStatus(program string, prints ...string) {
	h.site.t.Helper()
	h.Until(program+" status && exit 1 || test $? = 1", prints...)
}

// breakStarts keeps the standby and the witness from starting, in one way after another.
func (s *Site) breakStarts() {
	_, standby := s.Primary()
	const (
		occupy = "systemd-run --unit occupier systemd-socket-activate --accept --listen 2384 true; " +
			"timeout 10 sh -c 'until ss -Hltn | grep :2384; do sleep 0.1; done'"
		override    = "mkdir -p /run/systemd/system/$S.service.d; cd /run/systemd/system/$S.service.d; printf "
		brokenMount = `printf '[Mount]\nWhat=none\nWhere=/mnt\nType=nosuchfs\n' >../mnt.mount; systemctl daemon-reload`
		reload      = " >test.conf; systemctl daemon-reload"
		revert      = "rm /run/systemd/system/$S.service.d/test.conf; systemctl daemon-reload"
	)
	for _, m := range []struct {
		*Host
		service, program string
	}{{standby, "kineshim", "shimctl"}, {s.Witness, "raftwitness", "raftwitness"}} {
		run := func(command string) { m.Run("S=" + m.service + "; F=/etc/$S/$S.yaml\n" + command) }
		for _, c := range []struct{ damage, repair, says string }{
			{"true", "true", "is stopped"},
			{"echo 'no_such_key: 1' >>$F", "sed -i /no_such_key/d $F", "no_such_key"},
			{occupy, "systemctl stop occupier", "address already in use"},
			{"stat -c %a $F >/root/mode; chmod 0 $F", "chmod $(cat /root/mode) $F", "permission denied"},
			{"mv /usr/lib/postgresql /root/", "mv /root/postgresql /usr/lib/", "PostgreSQL"},
			{"systemctl mask $S", "systemctl unmask $S", "systemctl unmask " + m.service},
			{override + `'[Unit]\nConditionPathExists=/no/disk\n'` + reload, revert, "/no/disk"},
			{override + `'[Unit]\nRequiresMountsFor=/mnt\n'` + reload + "; " + brokenMount,
				revert + "; rm /run/systemd/system/mnt.mount", "a unit that it requires"},
			{override + `'[Service]\nReadWritePaths=/no/disk\n'` + reload, revert, "/no/disk"},
		} {
			if c.says == "PostgreSQL" && m.Host == s.Witness {
				continue
			}
			run("systemctl stop $S\n" + c.damage)
			if c.damage != "true" {
				m.Try("systemctl start " + m.service)
			}
			m.expectStatus(m.program, m.service+".service ", c.says)
			run("systemctl stop $S\n" + c.repair)
		}
		run("systemctl start $S")
		standby.Run("shimctl wait")
	}
}
