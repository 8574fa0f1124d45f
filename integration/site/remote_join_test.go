package site

import (
	"os/exec"
	"regexp"
	"runtime"
	"strings"
	"testing"
)

const remoteWitnessPage = "docs/set-up/remote-witness.md"

// newSiteWithVPS makes the third host vps.example.org, at which node1 logs in as a user with sudo.
// The servers have created a cluster, which waits for its witness.
func newSiteWithVPS(t *testing.T, page *Page, packages string) (s *Site, initOutput, joinOutput string) {
	s = New(t, WithPostgres)
	Wait(s.Node1.Install("kineshim"), s.Node2.Install("kineshim"),
		s.Witness.Start(aptInstall+"openssh-server "+packages+" >/dev/null"))

	s.Node1.Run(aptInstall + `openssh-client >/dev/null
		printf 'User admin\nStrictHostKeyChecking accept-new\n' | install -D -m 600 /dev/stdin /root/.ssh/config
		ssh-keygen -q -t ed25519 -N '' -f /root/.ssh/id_ed25519
		cp /root/.ssh/id_ed25519.pub /lab/share/key.pub`)
	s.Witness.Run(`useradd -m admin; echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
		install -D -o admin -m 600 /lab/share/key.pub /home/admin/.ssh/authorized_keys
		systemctl enable --now ssh`)
	for _, server := range s.Servers() {
		server.Run("echo " + s.Witness.Address + " vps.example.org >>/etc/hosts")
	}

	initOutput = s.Node1.Run(page.Command("kineshim init"))
	return s, initOutput, s.Node2.Run(JoinCommands(initOutput)[0])
}

// integration/enroll has the routers and the refusals. This tests the page's commands with the real unit.
func TestRemoteJoin_Package(t *testing.T) {
	page := ReadPage(t, remoteWitnessPage, "In a container")
	s, initOutput, joinOutput := newSiteWithVPS(t, page, "")
	vps, pipe, wait := s.Witness, page.Command(":2384 --out"), page.Command("shimctl wait")
	if !strings.Contains(initOutput, pipe) || !strings.Contains(joinOutput, pipe) {
		t.Fatalf("init and join should print %q:\n%s\n%s", pipe, initOutput, joinOutput)
	}

	if out, code := s.Node1.Try(pipe); code == 0 || !strings.Contains(out, "repeat the whole pipe") {
		t.Fatalf("without raftwitness on the VPS: exit %d:\n%s", code, out)
	}
	Wait(vps.Install("raftwitness"))
	s.Node1.Run(pipe)
	s.Node1.Run(wait)

	s.Logf("the witness moves to port 443, and listens there again after a power cut")
	move := page.Command(":443 --yes")
	s.Node1.Run(move, "Changed listen")
	s.Node1.Run(wait)
	vps.PowerOff()
	s.PowerOn(vps)
	vps.Until("ss -ltnp 'sport = 443'", "raftwitness")
	s.Node1.Run(wait)

	s.Logf("the witness returns to the site")
	vps.Run(`KINESHIM_PURGE_DATA=yes apt-get purge -y raftwitness >/dev/null &&
		test ! -e /etc/systemd/system/raftwitness.service.d`)
	Wait(vps.Install("raftwitness"))
	if out := vps.Run(JoinCommands(s.Node1.Run(page.Command("--on-site")))[0]); strings.Contains(out, "can't") {
		t.Errorf("the join of a reachable witness warns:\n%s", out)
	}
	s.Node1.Run(wait)
	page.RequireAllUsed()
}

func TestRemoteJoin_Container(t *testing.T) {
	s, _, _ := newSiteWithVPS(t, ReadPage(t, remoteWitnessPage), "docker.io")
	build := exec.CommandContext(t.Context(), "make", "-C", "../..", "image", "ARCHS="+runtime.GOARCH, "DIST="+s.Share())
	if out, err := build.CombinedOutput(); err != nil {
		t.Fatalf("make image: %v\n%s", err, out)
	}
	loaded := s.Witness.Run("docker load --input /lab/share/raftwitness_*.docker.tar")
	image := regexp.MustCompile(`localhost/raftwitness:\S+`).FindString(loaded)
	withImage := strings.NewReplacer("localhost/raftwitness:VERSION", image).Replace

	page := ReadSection(t, remoteWitnessPage, "In a container")
	s.Node1.Run(withImage(page.Command("witness replace")))
	s.Witness.Run(withImage(page.Command("--detach")))

	primary, standby := s.Primary()
	primary.PowerOff()
	standby.Run("shimctl wait --for primary=" + standby.Name)
	page.RequireAllUsed()
}
