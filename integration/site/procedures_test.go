package site

import (
	"strings"
	"testing"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// The data of both restores is from before the features were enabled.

func TestProcedures_SnapshotRestore(t *testing.T) {
	page := ReadPage(t, "docs/recover/snapshots.md")
	s := newFeatured(t)
	s.disableFeatures()
	s.Node1.Run(page.Block("snapshot save /backup/today.snap"))
	s.enableFeatures()

	s.replaceAllKeys(page.Command("restore --replace"))
	s.requireEverythingWorks()
}

func TestProcedures_BackupRestore(t *testing.T) {
	page := ReadSection(t, "docs/recover/restore.md", "Go back to a moment")
	s := newFeatured(t)
	s.disableFeatures()
	then := s.Node1.now()
	s.enableFeatures()

	s.replaceAllKeys(then(page.Command(`restore --at "`)))
	s.requireEverythingWorks()
}

// replaceAllKeys runs a restore with the manual's steps, and follows the advice that it prints.
func (s *featured) replaceAllKeys(restore string) {
	s.makePrimary(s.Node1)
	s.Node1.Run("kubectl create configmap later")
	Wait(s.Node1.Start("systemctl stop k3s"), s.Node2.Start("systemctl stop k3s"))

	advice := s.Node1.Run(answer("replace all keys", restore))
	s.Node2.Run("shimctl k3s repair")
	Wait(s.Node1.Start("systemctl start k3s"), s.Node2.Start("systemctl start k3s"))
	s.AwaitNodes(s.Servers()...)

	refuses(s.t, s.Node1, "kubectl get configmap later", "NotFound")
	s.Node1.Run(s.printed(advice, `sudo shimctl workloads enable.*`))
}

func TestProcedures_CARenewal(t *testing.T) {
	s := newFeatured(t)
	s.enableFeatures()

	// The authority's key ID in the certificate that a server presents to the other one.
	issuer := "{ openssl s_client -connect " + s.Node2.Address + ":2383 </dev/null 2>/dev/null || true; } | " +
		"openssl x509 -noout -ext authorityKeyIdentifier | tail -1 | grep -o '[0-9A-F:]*$'"
	before := s.Node1.Run(issuer)
	s.Node1.Run("shimctl certificates renew")
	s.Node1.Until(issuer + " | grep -v " + before)
	s.restartK3sAfterRenewal(s.Node1)
	s.requireEverythingWorks()
}

func TestProcedures_NewVirtualAddress(t *testing.T) {
	page := ReadSection(t, "docs/operate/maintenance.md", "Change the virtual address")
	s := newFeatured(t)
	s.enableFeatures()

	s.vip = "192.168.1.51"
	advice := s.Node1.Run(page.Command("config set"))
	for _, h := range s.Servers() {
		h.Run(page.Command("k3s configure"))
		h.Run(page.Command("restart k3s"))
		s.AwaitNodes(h)
	}

	refuses(t, s.Node2, inWiki("SELECT 1"), VIP)
	s.Node1.Run(s.printed(advice, `sudo shimctl database create .*`))
	s.requireEverythingWorks()
	page.RequireAllUsed()
}

func TestProcedures_ServerReplacement(t *testing.T) {
	page := ReadPage(t, "docs/operate/replace.md")
	ofNode1 := func(fragment string) string { return strings.ReplaceAll(page.Command(fragment), "node2", "node1") }
	s := newFeatured(t)
	s.enableFeatures()

	s.makePrimary(s.Node2)
	s.moveVolumes(ofNode1("volumes move"))

	h := s.Node1
	h.Reinstall()
	Wait(h.Install("kineshim"))
	h.prepareDataDir()
	h.Run(joinCommand(t, s.Node2.Until(ofNode1("node replace"))) + " --data-dir " + otherDataDir)
	Wait(h.equip())
	s.Node2.Until(ofNode1("delete node"))
	h.Run(page.Command("install-command"))
	s.configurePlugs(h)
	s.AwaitNodes(h)
	s.restartK3sAfterRenewal(s.Node2)
	s.requireEverythingWorks()
}

// restartK3sAfterRenewal follows the manual. The k3s of h has been running since before the renewal.
func (s *Site) restartK3sAfterRenewal(h *Host) {
	s.t.Helper()
	page := ReadSection(s.t, "docs/operate/security.md", "Restart k3s after a renewal")

	for range 2 {
		h.AwaitCondition(healthcode.RestartNeeded, h.Name, health.Failing)
		h.Run(page.Command("wait --for"))
		h.Run(page.Command("--k3s")+" --yes", "has succeeded")
	}
	h.AwaitCondition(healthcode.RestartNeeded, h.Name, health.OK)
}

func TestProcedures_Leaving(t *testing.T) {
	page := ReadPage(t, "docs/operate/remove.md")
	s := newFeatured(t)
	s.enableFeatures()
	h := s.Node1
	h.Run(inWiki("INSERT INTO pages VALUES (4710)")) // no backup has this row

	h.Run("shimctl workloads disable")
	s.Node2.Run("systemctl disable --now k3s")
	advice := h.Run(answer("leave", page.Command("k3s leave")))
	h.Run(strings.Split(s.printed(advice, `sudo .*wiki\.dump.*`), "\n")[0])

	s.Node2.Run(answer("y", page.Exactly("sudo apt-get purge kineshim")), "wiki")
	h.Run(answer("y", page.Command("KINESHIM_PURGE_DATA")))
	h.Run("systemctl restart k3s")

	s.Logf("the volumes are intact, and the dump loads into a plain PostgreSQL")
	h.Until("kubectl delete pods --all --timeout 1m")
	s.awaitCashiers(h)
	for _, c := range s.cashiers() {
		h.Run("mkdir -p copy; rm -f copy/*; sqlite3 -cmd '.timeout 30000' " + c.dir(h) +
			`/bank.db "VACUUM INTO 'copy/bank.db'"; ` + audit("copy"))
	}
	h.Run(`pg_createcluster $(ls /usr/lib/postgresql) plain --port 5555 --start; cd /
		sudo -u postgres pg_restore -p 5555 -d postgres --no-owner --no-acl --exit-on-error </root/wiki.dump
		sudo -u postgres psql -p 5555 -Atc 'SELECT sum(n) FROM pages'`, "4711")
}
