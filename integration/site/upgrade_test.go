package site

import (
	"path/filepath"
	"strings"
	"testing"
)

const upgradeDetailsPage = "docs/reference/upgrades.md"

// buildRelease builds 0.2.0's packages with its own scripts into $1, unless they are there.
const buildRelease = `[[ ! -d $1 ]] || exit 0
make bin/tools/nfpm
nfpm=$PWD/bin/tools/nfpm work=$(mktemp -d "$1.XXXXXX") arch=$(go env GOARCH)
trap 'rm -rf "$work"' EXIT
git archive 5280d9ede38d91ae27854c3e3d2df7461b7306f1 | tar -x -C "$work"
cd "$work"
make build VERSION=5280d9e BIN="dist/linux-$arch" DEMO=
deploy/packages/build.sh 5280d9e "$nfpm" "$work/dist" "$arch"
mv dist "$1"`

// A cluster from 0.2.0's packages is upgraded, rolled back and upgraded again, under Kubernetes.
func TestUpgrade_FromPackagesOfPreviousRelease(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, "docs/operate/upgrade.md", "PostgreSQL and the OS")
	details := ReadPage(t, upgradeDetailsPage, "Major upgrades of PostgreSQL")
	onBuildMachine(t, buildRelease, filepath.Join(s.files, "release-0.2.0"))
	packages := map[*Host]string{s.Node1: "kineshim", s.Node2: "kineshim", s.Witness: "raftwitness"}
	onAll := func(command func(name string) string, prints ...string) {
		t.Helper()
		var results []func() string
		for h, name := range packages {
			results = append(results, h.Start(command(name), prints...))
		}
		Wait(results...)
	}
	installOld := func(name string) string {
		return "cd /lab/files/release-0.2.0; " + strings.Replace(page.Command("--allow-downgrades"), "PACKAGE", name+"_*", 1)
	}

	// Up to 0.5.0, a server that has held the virtual address resolves no names until resolved restarts.
	s.RecordNetworks(s.Servers()...)
	for _, h := range s.Servers() {
		h.Run("echo " + router + " " + strings.Join(webSites, " ") + " >>/etc/hosts")
	}

	onAll(installOld)
	s.CreateCluster("--vip " + VIP)
	s.Node1.Write("/etc/rancher/k3s/config.yaml", `datastore-endpoint: https://127.0.0.1:2379
datastore-cafile: /var/lib/kineshim/clients/ca.crt
datastore-certfile: /var/lib/kineshim/clients/k3s.crt
datastore-keyfile: /var/lib/kineshim/clients/k3s.key
token: a-token-for-this-test
`)
	s.InstallK3s(s.Node1)
	s.Node1.Deploy()

	upgrade := func() {
		t.Helper()
		check := func(prints ...string) {
			t.Helper()
			s.Node1.Until(details.Command("upgrade-check"), prints...)
		}
		primary, standby := s.Primary()
		check("0.2.0  to be upgraded to", "next: on witness: install raftwitness")
		s.Witness.Run(page.Command("restart raftwitness"))
		check("next: on " + standby.Name)
		standby.Run(strings.ReplaceAll(details.Block("promote node2"), "node2", standby.Name))
		check("next: on " + primary.Name)
		primary.Run(details.Command("restart kineshim"))
		check("next: shimctl upgrade-finish")
		s.Node1.CheckApplication()
	}
	// A cluster from package files can switch to the repository.
	onAll(func(name string) string {
		return "curl -fsSL " + RepositoryURL + "/install.sh | sh -s - " + name
	}, "the old version runs until")
	upgrade()

	onAll(installOld)
	primary, standby := s.Primary()
	s.Witness.Run(page.Command("restart raftwitness"))
	for _, h := range []*Host{standby, primary} {
		h.Run(page.Command("--check"))
		h.Until("shimctl status")
		h.Run("systemctl restart kineshim")
		h.Until("shimctl status")
	}
	s.Node1.Until("shimctl upgrade-check --to 5280d9e", "next: shimctl upgrade-finish")
	s.Node1.CheckApplication()

	onAll(func(name string) string { return page.Command("install -y " + name) }, "the old version runs until")
	upgrade()
	wait, finish, _ := strings.Cut(details.Command("upgrade-finish"), "&&") // the first sudo would take the input
	s.Node1.Run(wait)
	s.Node1.Type("finish upgrade", finish)
	s.Node1.Until(details.Command("upgrade-check"), "the upgrade is finished")
	s.Node1.CheckApplication()
	s.Node1.Run("systemctl show -p NRestarts k3s", "NRestarts=0")

	for _, h := range s.Servers() {
		h.Run("systemctl restart systemd-resolved")
	}
	s.RequireNetworksUnchanged("the upgrade, and a restart of resolved")
	page.RequireAllUsed("maintenance restart") // see TestUpdates_UpgradeRunningDaemons
	details.RequireAllUsed()
}
