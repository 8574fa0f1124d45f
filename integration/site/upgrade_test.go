package site

import (
	"strings"
	"testing"

	"kineshim/integration/e2e/upgrade"
)

// A cluster from the previous release's packages is upgraded, rolled back and upgraded again, under
// Kubernetes.
func TestUpgrade_FromPackagesOfPreviousRelease(t *testing.T) {
	s, page := New(t, WithPostgres), ReadPage(t, "docs/operate/upgrade.md", "PostgreSQL and the OS")
	previous, previousPackages := upgrade.Previous.Name, s.buildPreviousPackages()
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
		install := strings.Replace(page.Command("--allow-downgrades"), "PACKAGE", name+"_*", 1)
		return "cd " + previousPackages + "; " + install
	}

	s.RecordNetworks(s.Servers()...)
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

	restartByHand := func() {
		t.Helper()
		check := func(prints ...string) {
			t.Helper()
			s.Node1.Until(page.Command("upgrade-check"), prints...)
		}
		primary, standby := s.Primary()
		check(previous+"  to be upgraded to", "next: on witness: install raftwitness")
		s.Witness.Run(page.Command("restart raftwitness"))
		check("next: on " + standby.Name)
		standby.Run(strings.ReplaceAll(page.Block("promote node2"), "node2", standby.Name))
		check("next: on " + primary.Name)
		primary.Run(page.Command("restart kineshim"))
		check("the upgrade is finished")
		s.Node1.CheckApplication()
	}
	// A cluster from package files can switch to the repository.
	onAll(func(name string) string {
		return "curl -fsSL " + RepositoryURL + "/install.sh | sh -s - " + name
	}, "the old version runs until")
	restartByHand()

	onAll(installOld)
	primary, standby := s.Primary()
	s.Witness.Run(page.Command("restart raftwitness"))
	for _, h := range []*Host{standby, primary} {
		h.Run(page.Command("--check"))
		h.Until("shimctl status")
		h.Run("systemctl restart kineshim")
		h.Until("shimctl status")
	}
	s.Node1.Until("shimctl upgrade-check --to "+previous, "the upgrade is finished")
	s.Node1.CheckApplication()

	onAll(func(name string) string { return page.Command("install -y " + name) }, "the old version runs until")
	restartByHand()
	s.Node1.Run(page.Command("upgrade-finish"), "already finished")
	s.Node1.CheckApplication()
	s.Node1.Run("systemctl show -p NRestarts k3s", "NRestarts=0")

	s.RequireNetworksUnchanged("the upgrade")
	page.RequireAllUsed("maintenance restart") // see TestUpdates_UpgradeRunningDaemons
}
