package site

import (
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/process/service"
)

const mainPID = "systemctl show --property MainPID --value kineshim"

// Three commands take bare machines to an armed cluster.
func TestInstall_FromRepository(t *testing.T) {
	s, page := New(t, Bare), ReadPage(t, "docs/reference/repository.md")
	s.Node1.Run(page.Command("sh -s - init")+" --dry-run; test ! -e /etc/kineshim", "would install kineshim")
	out := s.Node1.Type("", page.Command("sh -s - init"))
	joins := JoinCommands(out)
	before, after, _ := strings.Cut(page.Command("KINESHIM_TOKEN=kj1..."), "kj1...")
	for _, join := range joins {
		if !strings.HasPrefix(join, before) || !strings.HasSuffix(join, after) {
			t.Fatalf("init prints another command than the page: %s", join)
		}
	}
	s.Join(out)
	s.Witness.Run("test ! -e /usr/bin/kineshim && test ! -e /usr/lib/postgresql && raftwitness status")
	for _, h := range s.Servers() {
		h.Run(`test -z "$(pg_lsclusters --no-header)$(ss -Hltn sport = 5432)"`)
	}

	// Running it again restarts nothing. Without the variable, it asks for the token.
	pid := s.Node2.Run(mainPID)
	s.Node2.Run(page.Command("sh -s - kineshim"))
	s.Node2.Run(joins[0])
	token := strings.TrimSuffix(strings.TrimPrefix(joins[1], before), after)
	s.Witness.Type(token, "curl -fsSL "+RepositoryURL+"/install.sh | sudo sh -s - join", "Paste the join token")
	if now := s.Node2.Run(mainPID); now != pid {
		t.Errorf("kineshim was restarted: process %s, then %s", pid, now)
	}

	s.Node1.Run("apt-get install -y -qq --no-install-recommends man-db bash-completion >/dev/null")
	s.Node1.Run("man shimctl", "shimctl promote NODE [flags]")
	for line, want := range map[string]string{"shimctl prom": "promote", "kineshim init --adv": "--advertise"} {
		s.Node1.Run(completion(line), want)
	}
	checkService(s, s.Node2)

	page.RequireAllUsed("make repository", "gpg ") // make packages-test builds repositories
}

// completion returns a command that prints what bash offers at the end of a line.
func completion(line string) string {
	return `set +e +o pipefail; . /usr/share/bash-completion/bash_completion
COMP_LINE=` + service.ShellQuote(line) + `; COMP_POINT=${#COMP_LINE}; COMP_WORDS=($COMP_LINE)
COMP_CWORD=$((${#COMP_WORDS[@]} - 1)); _completion_loader $COMP_WORDS; __start_$COMP_WORDS 2>/dev/null
echo "${COMPREPLY[@]}"`
}

// checkService checks the privileges that the unit grants, and its cleanup after a kill.
func checkService(s *Site, h *Host) {
	s.t.Helper()
	const postmaster = "$(head -n 1 /var/lib/kineshim/pgdata/postmaster.pid)"
	h.Run("grep CapEff /proc/$("+mainPID+")/status", "0000000000003000") // NET_ADMIN and NET_RAW
	h.Run("grep CapEff /proc/"+postmaster+"/status; stat -c user=%U /proc/"+postmaster,
		"0000000000000000", "user=kineshim")
	h.Run("cd /var/lib/kineshim; stat -c '%n %U %a' secrets.json clients clients/k3s.key",
		"secrets.json kineshim 600", "clients kineshim 700", "k3s.key kineshim 600")
	h.Run("! runuser -u kineshim -- kineshim clean-up --config /etc/kineshim/kineshim.yaml")

	// A frozen PostgreSQL doesn't notice that kineshim has died.
	frozen := strings.Fields(h.Run("echo " + postmaster + "; pgrep -P " + postmaster))
	h.Run("kill -STOP $(" + mainPID + ") " + strings.Join(frozen, " ") + "; kill -KILL $(" + mainPID + ")")
	h.Until("! ps -p " + strings.Join(frozen, ","))
	h.Run("shimctl wait")
}

// make install gives what the packages give, and the packages can take over from it.
func TestInstall_FromSource(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, "docs/start/install.md")
	// The hosts have no Go, as sudo usually hasn't.
	copySources := `git ls-files -z --cached --others --exclude-standard | tar -c --null -T - | tar -x -C "$1"; cd "$1"; `
	onBuildMachine(t, `mkdir "$1"; `+copySources+page.Command("make build"), filepath.Join(s.Share(), "source"))
	inSources := func(command string) string { return "cd /lab/share/source; " + command }
	install := "apt-get update -qq; apt-get install -y -qq make; " + inSources(page.Command("sudo make install"))
	const elsewhere = " ONLY=kineshim PREFIX=/opt/kineshim"
	Wait(s.Node1.Start(install), s.Node2.Start(install+elsewhere), s.Witness.Start(install+" ONLY=raftwitness"))
	s.Node2.Run("ln -s /opt/kineshim/bin/* /usr/local/bin/")
	s.CreateCluster("--vip " + VIP)

	s.Node1.Run(inSources(`make install DESTDIR=/tmp/tree PREFIX=/usr ONLY=kineshim
dpkg-deb --extract /lab/dist/kineshim_*.deb /tmp/deb
mv /tmp/deb/usr/share/zsh/{vendor-completions,site-functions}
diff -r -x lintian -x changelog.gz -x installed-files -x '*.md' -x bin /tmp/tree /tmp/deb
diff <(cd /tmp/tree; ls usr/bin usr/share/doc/*/docs/*) <(cd /tmp/deb; ls usr/bin usr/share/doc/*/docs/*)`))
	s.Node1.Run("stat -c '%U:%G %a' /var/lib/kineshim /etc/kineshim", "kineshim:kineshim 710\nroot:kineshim 750")
	pid := s.Node1.Run(mainPID)
	s.Node1.Run(inSources(page.Command("sudo make install")), "the old version runs until")
	s.Node1.Run("kill -0 " + pid)
	s.Node1.Run("! curl -fsSL "+RepositoryURL+"/install.sh | sh -s - kineshim", "make uninstall")

	s.Node2.Reboot("reboot")
	s.Node2.Run("shimctl wait; systemctl show -p CPUWeight kineshim.slice", "CPUWeight=1000")
	s.Node2.Run(inSources(page.Command("make uninstall")+elsewhere) + `; rm /usr/local/bin/{kineshim,shimctl}
test -z "$(find /opt/kineshim -type f; find /etc/systemd /etc/needrestart -name 'kineshim*')"
! pgrep -u kineshim postgres`)
	s.Witness.Run(inSources(page.Command("make uninstall")) + `
test -z "$(find /usr/local -type f -path '*raftwitness*')"`)
	s.Node2.Run("cd /lab/dist; "+page.Command("./kineshim_*.deb")+" -y; systemctl start kineshim",
		"its old configuration")
	s.Witness.Run("cd /lab/dist; " + page.Command("./raftwitness_*.deb") + " -y; systemctl start raftwitness")
	s.Node2.Run("shimctl wait")
	s.Node2.Run(inSources("! make install"), "the package kineshim is installed")
	page.RequireAllUsed("make packages") // make site-test has run it
}

// onBuildMachine runs a script in the checkout, with this machine's network and programs.
func onBuildMachine(t *testing.T, script, argument string) {
	t.Helper()
	cmd := exec.CommandContext(t.Context(), "bash", "-e", "-o", "pipefail", "-c", script, "-", argument)
	cmd.Dir = "../.."
	if out, err := cmd.CombinedOutput(); err != nil {
		t.Fatalf("%s: %v\n%s", script, err, out)
	}
}
