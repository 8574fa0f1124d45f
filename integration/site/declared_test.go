package site

import (
	"strings"
	"testing"
)

// declaration is a namespace's database with one table, and the rivals that want it.
type declaration struct {
	*tenants
	wiki request
}

func TestDeclared_SurvivesFailoverRestoreAndNewMachines(t *testing.T) {
	site := NewFrom(t, K3s)
	site.Node1.Run(createBooks)
	s := &declaration{tenants: site.equipTenants("", "wiki rival late")}

	s.wiki = s.declare("wiki", "wiki", "")
	s.awaitEvent(s.wiki, "DatabaseReady")
	s.Witness.Run(s.wiki.sql("CREATE TABLE pages AS SELECT 4711"))

	s.step("forged", s.forgeRootsSecret)
	s.step("undelete", s.undeleteAfterDrop)
	s.step("failover", s.declareDuringFailover)
	s.step("restore", s.declareAfterRestore)
	s.step("machines", s.declareOnNewMachines)
}

// forgeRootsSecret requires that root is advised to update its own Secret, and no other.
func (s *declaration) forgeRootsSecret() {
	s.Node1.Run("shimctl database create shop --secret default/shop-db")
	s.Witness.Run(`kubectl -n wiki create secret generic forged --type kubernetes.io/basic-auth --from-literal password=x
		kubectl -n wiki annotate secret forged kineshim/database=shop`)

	advice := s.Node1.Run("shimctl database create shop --new-password", "wiki/forged")
	if strings.Contains(advice, "--secret wiki/forged") {
		s.t.Error("the advice gives the password to the namespace wiki")
	}
	s.Witness.Run("kubectl -n wiki delete secret forged")
	s.Node1.Run(s.printed(advice, `sudo shimctl database create shop --secret default/shop-db`))
	s.Node1.Run("! shimctl database list 2>&1 | grep shop-db")
}

// undeleteAfterDrop follows the printed remedy. The last dump is newer than the namespace's deletion.
func (s *declaration) undeleteAfterDrop() {
	const undelete = "! shimctl backup undelete wiki --yes 2>&1"
	primary, _ := s.Primary()
	s.Witness.Run("kubectl -n wiki create cronjob reader --image none --schedule '0 0 30 2 *'")
	primary.Run("shimctl backup now")
	s.Witness.Run(s.wiki.sql("CREATE TABLE drafts AS SELECT 42"))
	s.Witness.Run("kubectl delete namespace wiki --timeout 2m")
	primary.Run("shimctl backup now && shimctl database drop wiki --yes")

	remedy := primary.Run(undelete, "has been dropped")
	s.Witness.Until(s.wiki.sql("SELECT 1"))
	primary.Run(undelete, "wiki is empty")
	s.Witness.Run("! kubectl -n wiki get cronjob reader", "NotFound")

	restore, _, _ := strings.Cut(s.printed(remedy, `sudo shimctl backup restore .*`), "\n") // the plan has it too
	primary.Run(restore + " --yes")
	primary.Run(s.printed(remedy, `(?m)sudo shimctl backup undelete wiki \S+ \S+$`)+" --yes", "cronjobs/reader")
	s.Witness.Run(s.wiki.sql("TABLE drafts"), "42")
}

// redeclare deletes all that Kubernetes knows of the database. Then its owner and the rivals ask for it at once.
func (s *declaration) redeclare() {
	s.Witness.Until("kubectl delete secrets,events --all -n wiki; kubectl delete secrets,events --all -n rival")
	rivals := []request{s.covet("wiki"), s.covet("clerk")}
	s.wiki = s.declare("wiki", "wiki", "")

	s.awaitEvent(s.wiki, "DatabaseReady")
	s.Witness.Until(s.wiki.sql("TABLE pages"), "4711")
	for _, r := range rivals {
		s.requireRefused(r)
	}
}

func (s *declaration) declareDuringFailover() {
	primary, standby := s.Primary()
	primary.PowerOff()
	late := s.declare("late", "late", "")
	s.redeclare()
	s.awaitEvent(late, "DatabaseReady")
	s.Witness.Run(late.sql("CREATE TABLE pages AS SELECT 815"))

	s.PowerOn(primary)
	standby.Until("shimctl wait")
	s.AwaitNodes(s.Servers()...)
}

// declareAfterRestore goes back to a moment that has no request.
func (s *declaration) declareAfterRestore() {
	page := ReadSection(s.t, "docs/recover/restore.md", "Go back to a moment")
	s.makePrimary(s.Node1)
	s.Witness.Run("kubectl delete secrets --all -n wiki; kubectl delete secrets --all -n late")
	then := s.Node1.now()
	s.declare("wiki", "wiki", "")
	s.Node1.Until("shimctl backup now")

	Wait(s.Node1.Start(page.Command("stop k3s")), s.Node2.Start(page.Command("stop k3s")))
	s.Node1.Run(answer("replace all keys", then(page.Command(`restore --at "`))), "Restored")
	s.Node2.Run(page.Command("k3s repair"))
	Wait(s.Node1.Start(page.Command("start k3s")), s.Node2.Start(page.Command("start k3s")))
	s.AwaitNodes(s.Servers()...)

	s.Witness.Until("! kubectl -n wiki get secret "+s.wiki.secret(), "NotFound")
	s.redeclare()
}

// declareOnNewMachines also asks for a database whose request was deleted before the backup.
func (s *declaration) declareOnNewMachines() {
	page := ReadPage(s.t, "docs/recover/restore.md", "Restore a volume", "Get one table back")
	s.Node1.Until("shimctl backup now", "dump of the database wiki")

	for _, h := range s.members() {
		h.Reinstall()
	}
	s.InstallPackages()
	s.mountNAS()
	s.Node1.Write("/root/recovery-key", s.recoveryKey+"\n")
	s.Join(s.Node1.Run(page.Block("init --from"), "database  wiki"))
	for _, h := range s.Servers() {
		h.Run(page.Command("install-command"))
	}
	s.AwaitNodes(s.Servers()...)
	s.handOutKubeconfig()
	s.Witness.Until(s.wiki.sql("TABLE pages"), "4711")

	s.redeclare()

	coveted := s.covet("late")
	late := s.declare("late", "late", "")
	s.requireRefused(coveted)
	s.awaitEvent(late, "DatabaseReady")
	s.Witness.Run(late.sql("TABLE pages"), "815")
}
