package site

import (
	"regexp"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
)

// A remote witness can't tell a stopped kineshim from a dead machine, so only the surviving server's
// own ping keeps the pods in place.
func TestRemoteWitness_PodsMoveOnlyFromADeadMachine(t *testing.T) {
	site := New(t, WithPostgres)
	site.InstallPackages()
	site.moveWitnessOffSite()
	site.createWithRemoteWitness()
	site.InstallK3s(site.Servers()...)
	site.Node2.awaitForecasts()

	s := deployShop(site)
	s.gather(s.Node1)
	s.promote(s.Node1)
	const listPods = "k3s kubectl get pods -l 'app in (web,till,db)' -o jsonpath={.items[*].metadata.uid}"
	pods := s.Node2.Run(listPods)

	time.Sleep(steady)
	s.Node1.Run("systemctl stop kineshim")
	s.Node2.Run("shimctl wait --for primary=node2")
	time.Sleep(2 * settled)
	s.Node1.Run("if systemctl is-active kineshim; then exit 1; fi; systemctl start kineshim")
	s.promote(s.Node1)
	s.Node2.Run(listPods, pods)
	if events := s.Node2.events(); regexp.MustCompile("ServerLost|Deleted|Evicted").MatchString(events) {
		t.Fatal(events)
	}

	s.readmit(s.Node1)
	time.Sleep(steady)
	s.Node1.PowerOff()
	s.awaitRecovery("a power cut", time.Now(), time.Minute, tillPort) // Kubernetes alone takes over 5 minutes
	s.Node2.Until("shimctl workloads | tr -s ' '", "default/till up node2")
	s.must(contains(s.Node2.events(), []string{"ServerLost"}))

	if dials, err := s.Net.Uplink.Dials(); dials != 0 || err != nil {
		t.Errorf("Dials() = %d, %v; want 0", dials, err)
	}
}

// moveWitnessOffSite turns the witness's host into a VPS, on which Node1 can log in. It must not reboot.
func (s *Site) moveWitnessOffSite() {
	Wait(s.Node1.Start(aptInstall+"openssh-client >/dev/null"), s.Witness.Start(aptInstall+"openssh-server >/dev/null"))
	key := s.Node1.Run("ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519; cat /root/.ssh/id_ed25519.pub")
	s.Witness.Write("/root/.ssh/authorized_keys", key+"\n")
	s.Node1.Write("/root/.ssh/known_hosts", remoteName+" "+s.Witness.Run("cat /etc/ssh/ssh_host_ed25519_key.pub")+"\n")
	s.Witness.Run("systemctl start ssh")

	s.Witness.Run("systemctl mask --now systemd-networkd-wait-online") // it would wait for the unplugged eth0
	s.must(s.Net.MoveOffSite(s.Witness.Name, router, 40*time.Millisecond))
	s.Witness.Address = testnet.RemoteAddress
}

// createWithRemoteWitness follows the manual.
func (s *Site) createWithRemoteWitness() {
	page := ReadSection(s.t, "docs/set-up/remote-witness.md", "Set up")
	joins := JoinCommands(s.Node1.Run(page.Command("kineshim init")))
	if len(joins) != 1 {
		s.t.Fatalf("init has printed %d join commands, not 1", len(joins))
	}

	s.Node2.Run(joins[0])
	s.Node1.Run(page.Block(":2384"))
	s.Node1.RequireArmed()
	page.RequireAllUsed()
}
