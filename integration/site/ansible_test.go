package site

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
)

// joinToken matches a whole token, unlike the patterns in the role.
const joinToken = `kj1\.A[A-Za-z0-9_-]{80}`

// ansible is a control machine with a copy of the repository.
type ansible struct {
	site *Site
	host *Host
}

// newAnsible makes Spare the control machine of the other three hosts.
func newAnsible(s *Site) ansible {
	s.t.Helper()
	s.must(os.CopyFS(filepath.Join(s.Share(), "repository/deploy/ansible"), os.DirFS("../../deploy/ansible")))
	s.PowerOn(s.Spare)
	a := ansible{s, s.Spare}
	_, err := s.Laptop("ssh-keygen -q -t ed25519 -N '' -f " + s.Share() + "/key")
	s.must(err)
	installed := a.host.Start(aptInstall + `ansible-core openssh-client >/dev/null
		cp -r /lab/share/repository /root/ && ln -s /lab/dist /root/repository/dist
		printf 'User admin\nStrictHostKeyChecking no\nUserKnownHostsFile /dev/null\nLogLevel ERROR\n' |
			install -D -m 600 /dev/stdin /root/.ssh/config
		install -m 600 /lab/share/key /root/.ssh/id_ed25519`)
	Wait(installed, a.manage(s.Node1), a.manage(s.Node2), a.manage(s.Witness))
	return a
}

const aptInstall = "DEBIAN_FRONTEND=noninteractive apt-get install -y -qq --no-install-recommends "

// manage gives a host what Ansible needs, and a service that records tokens in the arguments or the
// environment of any process.
func (a ansible) manage(h *Host) (result func() string) {
	return h.Start(aptInstall + `python3 openssh-server >/dev/null
		useradd --create-home admin
		install -D -o admin -m 600 /lab/share/key.pub /home/admin/.ssh/authorized_keys
		echo 'admin ALL=(ALL) NOPASSWD: ALL' >/etc/sudoers.d/admin
		cat >/etc/systemd/system/token-watch.service <<-'END'
		[Service]
		ExecStart=sh -c 'while sleep 0.5; do grep -Els "kj1[.]A[A-Za-z0-9_-]{80}" /proc/*/cmdline /proc/*/environ; done'
		StandardOutput=append:/lab/share/tokens-in-processes
		StandardError=journal
		[Install]
		WantedBy=multi-user.target
		END
		systemctl enable --now token-watch ssh`)
}

// shell returns a command line that runs in the repository. It doesn't reuse SSH connections from
// before a power cut.
func (a ansible) shell(command string) string {
	return "cd /root/repository; export ANSIBLE_SSH_CONTROL_PATH_DIR=$(mktemp -d); " + command
}

// play runs a playbook command, and requires the exit code and the texts. Its output must have no token.
func (a ansible) play(command string, wantCode int, prints ...string) string {
	a.site.t.Helper()
	out, code := a.host.Try(a.shell("ANSIBLE_PIPELINING=1 " + command + " </dev/null 2>&1 | cat"))
	if code != wantCode {
		a.site.t.Fatalf("exit code %d, want %d", code, wantCode)
	}
	a.site.must(contains(out, prints))
	if regexp.MustCompile(joinToken).MatchString(out) {
		a.site.t.Fatal("the output has a join token")
	}
	return out
}

func (a ansible) requireNoChange(command string) {
	a.site.t.Helper()
	if out := a.play(command, 0); strings.Count(out, " changed=0 ") != 3 {
		a.site.t.Fatal("it has changed something")
	}
}

func TestAnsible(t *testing.T) {
	const failed = 2 // ansible-playbook's exit code
	s := New(t, WithPostgres)
	members := []*Host{s.Node1, s.Node2, s.Witness}
	page, a := ReadSection(t, "docs/start/other-installs.md", "Ansible"), newAnsible(s)
	a.host.Run(a.shell(page.Command("cp ")))
	playbook, check := page.Command("ansible-playbook"), page.Command("--check")

	s.Logf("check mode changes nothing")
	a.play(check, 0, "Would install raftwitness", "Would create the cluster", "Would join the cluster")
	s.Node1.Run("test ! -e /usr/bin/kineshim && test ! -e /etc/kineshim")

	s.Logf("a run fails after init")
	a.host.Write("/root/repository/host_vars/witness.yml", "kineshim_address: 192.168.1.99\n")
	a.play(playbook+" -vvv", failed, "192.168.1.99 is not an address of this machine")
	a.host.Run("rm /root/repository/host_vars/witness.yml")
	cluster := s.Node1.Run(`sed -n 's/.*"cluster": "\(.*\)",/\1/p' /var/lib/kineshim/founding.json`)

	s.Logf("the next is interrupted when both tokens are used, but neither machine is enrolled")
	a.host.Run("systemd-run --unit play --setenv LANG=C.UTF-8 --setenv HOME=/root " +
		"--property StandardOutput=file:/root/play.log sh -c '" + a.shell(playbook) + " -vvv --diff --forks 1'")
	s.Node1.Run(`timeout 300 sh -c 'until [ "$(grep -c guest /var/lib/kineshim/founding.json)" = 2 ]; do sleep 0.02; done'
		systemctl kill --signal STOP kineshim`)
	a.host.Run("systemctl stop play; grep -q 'Store the token' play.log; ! grep -E '" + joinToken + "' play.log")
	for _, h := range members {
		h.PowerOff()
	}
	s.PowerOn(members...)
	s.Node2.Until("systemctl is-active ssh && test ! -e /var/lib/kineshim/identity.json")

	s.Logf("the third resumes, and the fourth changes nothing")
	a.play(playbook+" -vvv", 0)
	s.Node2.Run("shimctl status -o json; test -s /etc/rancher/k3s/config.yaml.d/kineshim.yaml", cluster)
	primary, _ := s.Primary()
	primary.Run("ip address", VIP)
	a.requireNoChange(playbook)
	a.requireNoChange(check)
	for _, h := range members {
		h.Run("journalctl >/tmp/journal; ! grep -rEls '" + joinToken + "' /tmp /etc /home /root /var/log")
	}

	s.Logf("missing members and missing data are refused")
	a.play(playbook+" --limit node1", failed, "The play must run on exactly")
	hide := func(h *Host, name string) (restore func()) {
		dir := "/var/lib/" + name
		h.Run("systemctl stop " + name + "; mv " + dir + " " + dir + ".hidden")
		return func() { h.Run("test ! -e " + dir + "; mv " + dir + ".hidden " + dir) }
	}
	restore := hide(s.Witness, "raftwitness")
	a.play(playbook, failed, "shimctl witness replace")
	restore()
	restore1, restore2 := hide(s.Node1, "kineshim"), hide(s.Node2, "kineshim")
	a.play(playbook, failed, "both have lost their data")
	restore1()
	restore2()
	a.play(playbook, 0) // starts all three

	s.Logf("the first server is wiped, and gets its package from the repository")
	s.Node1.Reinstall()
	Wait(a.manage(s.Node1))
	repository := playbook + " -e kineshim_package_dir= -e kineshim_repository=https://packages.example.com/"
	if out := a.play(repository+"missing", failed, "404"); strings.Contains(out, "Start the members") {
		t.Fatal("the other members have continued after a failed installation")
	}
	a.play(repository+"kineshim/", failed, "shimctl node replace node1")
	s.Node1.Run("test -e /etc/apt/sources.list.d/kineshim.list; test -z \"$(ls /var/lib/kineshim)\"")
	s.Node2.Run("shimctl wait --for primary=node2")
	s.Node2.Until("shimctl node replace node1 --out /lab/share/node1.json")
	s.Node1.Run("kineshim join /lab/share/node1.json") // the role starts it

	s.Logf("k3s is installed, once")
	install := page.Command("kineshim_k3s_install")
	a.play(install+" --check", 0, "Would install k3s")
	a.play(install, 0)
	s.AwaitNodes(s.Servers()...)
	a.requireNoChange(install)
	s.Node1.Run("shimctl status -o json; test ! -s /lab/share/tokens-in-processes", cluster)
	// The watch must be able to find one.
	s.Node1.Until("FAKE=kj1.A$(printf %080d 0) sleep 3; cat /lab/share/tokens-in-processes", "environ")
	page.RequireAllUsed("make packages") // make site-test has run it
}
