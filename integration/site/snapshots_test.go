package site

import "testing"

// It follows docs/recover/snapshots.md through a restore and a disaster, and then docs/operate/remove.md.
func TestSnapshots_RecoversOnNewMachinesAndUninstalls(t *testing.T) {
	page := ReadPage(t, "docs/recover/snapshots.md", "Import") // make e2e has the servers for imports
	steps := ReadSection(t, "docs/recover/restore.md", "Go back to a moment")
	s := New(t, WithPostgres)
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Node1)
	s.Node1.Deploy()
	uid := s.Node1.Run(clusterUID)
	s.Node1.Run(page.Block("snapshot save /backup/today.snap"))
	s.Node1.Run(page.Command("snapshot status"))
	s.Node1.Run("cp /backup/today.snap /lab/share/")
	token := s.Node1.Run(page.Command("server/token"))

	restore := func() string {
		t.Helper()
		s.makePrimary(s.Node1)
		s.Node1.Run(steps.Command("stop k3s"))
		return s.Node1.Run(answer("replace all keys", page.Command("restore --replace")), "on the other server")
	}
	s.Node1.Run("k3s kubectl delete daemonset shop")
	restore()
	s.Node2.Run(steps.Exactly("sudo shimctl k3s repair"))
	s.Node1.Run(steps.Command("start k3s"))
	s.Node1.Run("k3s kubectl get daemonset shop")

	s.Logf("all machines are lost, and k3s starts once on the new ones")
	for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
		h.Reinstall()
	}
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Servers()...)
	s.Node1.Run("mkdir /backup; cp /lab/share/today.snap /backup/")
	s.Node2.Run(steps.Command("stop k3s"))
	s.must(contains(restore(), []string{"don't start k3s yet", "different token"}))
	s.Node2.Run("shimctl doctor --wide || true", "encrypted with a different token")
	s.Node1.fails(1, "echo wrong >/root/k3s-token; "+page.Command("repair --token-file"), "the one in --token-file")
	for _, h := range s.Servers() {
		h.Write("/root/k3s-token", token+"\n")
		h.Run(page.Block("repair --token-file"), "newer than datastore", "dynamic-cert.json", "Repaired")
		h.Run(page.Command("install-command"))
	}
	s.AwaitNodes(s.Servers()...)
	for _, h := range s.Servers() {
		h.Run(clusterUID, uid)
		h.requireK3sPassesDoctor() // so it would also start a second time
		h.CheckApplication()
	}
	// The others are for a cluster on one machine, or need zstd or a second PostgreSQL.
	page.RequireAllUsed("umask", "kubernetes.dump", "restored")

	uninstall(t, s)
}

func uninstall(t *testing.T, s *Site) {
	page := ReadPage(t, "docs/operate/remove.md")
	s.makePrimary(s.Node2)
	s.Node1.Run(page.Block("promote node1"))
	s.Node2.Run(page.Command("disable --now k3s"))
	s.Node2.Run(answer("y", page.Command("remove kineshim")) + "; test -d /var/lib/kineshim/pgdata")
	s.Witness.Run(answer("y", page.Command("remove raftwitness")))
	s.Node1.Until(answer("serve alone", page.Command("serve --alone")))
	s.Node1.Until("k3s kubectl get node node2")
	s.Node1.Run(page.Command("delete node"))
	s.Node1.Run(answer("leave", page.Command("k3s leave")), "now uses SQLite")

	s.Node2.Run(answer("y", page.Exactly("sudo apt-get purge kineshim")) + "\ntest -d /var/lib/kineshim/pgdata")
	s.Node1.Run(answer("y", page.Command("KINESHIM_PURGE_DATA")) + "\ntest ! -e /var/lib/kineshim")
	s.Node1.Run("systemctl restart k3s")
	s.Node1.CheckApplication()
	page.RequireAllUsed("delete-on-purge") // make packages-test covers it
}
