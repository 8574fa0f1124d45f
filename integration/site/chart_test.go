package site

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
)

// provisionerLoop is local-path-provisioner for one server. It gives a volume to each claim that has selected
// this node, and deletes those that are released.
const provisionerLoop = `node=$(hostname)
claims='{range .items[*]}{.metadata.namespace} {.metadata.name} {.status.phase}{.spec.volumeName}'
claims+='/{.metadata.annotations.volume\.kubernetes\.io/selected-node}{"\n"}{end}'
released='{range .items[?(@.status.phase=="Released")]}{.metadata.name} {.spec.local.path}'
released+=' {.spec.persistentVolumeReclaimPolicy}'
released+='/{.spec.nodeAffinity.required.nodeSelectorTerms[0].matchExpressions[0].values[0]}{"\n"}{end}'
while sleep 3; do
	kubectl get pvc -A -o jsonpath="$claims" | while read -r ns name state; do
		[[ $state != Pending/$node ]] || . /root/provision
	done
	kubectl get pv -o jsonpath="$released" | while read -r name dir state; do
		[[ $state != Delete/$node ]] || { rm -rf "$dir"; kubectl delete pv "$name"; }
	done
done`

func (h *Host) startProvisioner() {
	h.site.t.Helper()
	h.Write("/root/provision", strings.NewReplacer("default", "${ns}", "get pvc", "-n $ns get pvc",
		"$source", "local: {path: $dir}").Replace(provision))
	h.Write("/root/provisioner", provisionerLoop)
	h.Run("systemd-run -u provisioner -E HOME bash /root/provisioner")
}

const (
	forgeLogin = "http://demo:correct-horse@" + VIP + ":30095"
	forgeAPI   = "curl -sSf -m 30 -H 'Content-Type: application/json' " + forgeLogin + "/api/v1/"
	forgeClone = "rm -rf notes; timeout 30 git clone -q " + forgeLogin + "/demo/notes.git; cat notes/README.md"
	helmForge  = "helm upgrade --install forge /lab/share/forge -n forge --create-namespace --wait --timeout 4m"
)

// createBooks gives root a database whose user has another name.
const createBooks = `(umask 077; echo only-for-root >/etc/kineshim/books.password)
	echo 'applications: {port: 5432, databases: [{name: books, user: clerk,
	  password_file: /etc/kineshim/books.password}]}' | tr -d '\t' | shimctl config set`

// forge is Gitea, from the chart in testdata.
type forge struct {
	*tenants
	database request
}

func TestChart_IsDeclaredUndoneAndRecovered(t *testing.T) {
	s := newForge(t)
	rivals := []request{s.covet("books"), s.covet("clerk")}
	s.install()
	rivals = append(rivals, s.covet("gitea"))

	s.step("forecast", func() { s.awaitForecast("pod template") })
	s.step("table", s.getTableBack)
	s.step("rivals", func() {
		for _, r := range rivals {
			s.requireRefused(r)
		}
		s.Node2.Run("shimctl database list", "rival", "is taken")
		s.Witness.Run("psql postgresql://clerk:only-for-root@" + VIP + "/books -c 'SELECT 1'")
		s.requireContent()
	})
	s.step("undelete", s.undelete)
	s.step("recovery", s.recoverByNamespace)
}

func newForge(t *testing.T) *forge {
	s := New(t, WithPostgres)
	s.addImage("gitea", "lab.invalid/gitea:1", runsGitea)
	s.must(os.CopyFS(filepath.Join(s.Share(), "forge"), os.DirFS("testdata/forge")))
	s.buildK3s()
	s.Node1.Write("/root/class.yaml", localPathClass)
	s.Node1.Run("kubectl create -f class.yaml")
	s.Node1.Run(createBooks)
	for _, h := range s.Servers() {
		h.startProvisioner()
	}
	return &forge{tenants: s.equipTenants("--volumes", "forge rival")}
}

func (s *forge) install() {
	s.database = request{"forge", "gitea", time.Now()}
	s.Witness.Run("helm version --short; " + helmForge)
	s.awaitEvent(s.database, "DatabaseReady")

	s.Witness.Run("kubectl -n forge exec deployment/gitea -- gitea admin user create --username demo " +
		"--email demo@example.com --password correct-horse --must-change-password=false")
	s.Witness.Until(forgeAPI+"user", "demo@example.com")
	s.Witness.Run(forgeAPI + `user/repos -o /dev/null -d '{"name": "notes", "private": true}'`)
	s.Witness.Run(forgeAPI + `repos/demo/notes/issues -o /dev/null -d '{"title": "` + issueTitle + `"}'`)
	s.Witness.Run("git init -q -b main work; cd work; echo " + readmeText + " >README.md; git add .; " +
		"git commit -qm first; git push -q " + forgeLogin + "/demo/notes.git main")
	s.requireContent()
}

// requireContent needs the login, since the repository is private.
func (s *forge) requireContent() {
	s.t.Helper()
	s.Witness.Until(forgeClone, readmeText)
	s.Witness.Until(forgeAPI+notesIssue, issueTitle)
}

// servers returns the server that runs Gitea, and the other one.
func (s *forge) servers() (holder, other *Host) {
	s.t.Helper()
	if s.Witness.until("kubectl -n forge get pod -o jsonpath={..nodeName} | grep -x 'node[12]'") == s.Node1.Name {
		return s.Node1, s.Node2
	}
	return s.Node2, s.Node1
}

// awaitForecast backs up the volume at once, instead of within five minutes.
func (s *forge) awaitForecast(source string) {
	s.t.Helper()
	holder, other := s.servers()
	holder.Until(backUpNow)
	holder.Until("shimctl volumes | grep -i '" + source + "'")
	other.Until(runUnit+"; shimctl workloads | grep gitea", appstatus.Recovers)
}

func (s *forge) getTableBack() {
	page := ReadSection(s.t, "docs/recover/restore.md", "Get one table back")
	ofGitea := strings.NewReplacer("shop", "gitea", "orders", "issue").Replace
	primary, _ := s.Primary()
	primary.Run("shimctl backup now")
	then := primary.now()

	s.Witness.Run(s.database.sql("DROP TABLE issue"))
	s.Witness.Run("! "+forgeAPI+notesIssue, "500")
	s.Witness.Run(forgeAPI + `orgs -o /dev/null -d '{"username": "later"}'`)
	primary.Run(then(ofGitea(page.Block("--as"))))
	s.requireContent()
	s.Witness.Run(forgeAPI+"orgs/later", "later")
	s.Witness.Run(forgeAPI+`repos/demo/notes/issues -d '{"title": "second"}'`, `"id":2,`)

	primary.Run(answer("drop gitea_old", "{\n"+ofGitea(page.Block("database drop"))+"\n}"))
	page.RequireAllUsed()
}

// undelete brings Gitea back on the server that never had its files.
func (s *forge) undelete() {
	command := ReadSection(s.t, "docs/recover/restore.md", "Undo one deletion").Command("backup undelete")
	holder, other := s.servers()
	s.Witness.Run("kubectl delete namespace forge --timeout 2m")
	holder.Until("! ls -d " + storageDir + "/*_forge_gitea")
	s.Witness.Run("! helm status -n forge forge", "not found")

	other.Run(answer("undelete", strings.Replace(command, "shop", "forge", 1)), "Undeleted")
	s.requireContent()
	other.Run("ls " + storageDir + "/*_forge_gitea/custom/conf/app.ini")
	s.Witness.Run("helm status -n forge forge", "STATUS: deployed")
}

// recoverByNamespace also shows that Helm can upgrade what undelete has created.
func (s *forge) recoverByNamespace() {
	s.Witness.Run("kubectl annotate namespace forge kineshim/recover=15m; "+helmForge+" --set recover=", "REVISION: 2")
	s.requireContent()
	s.awaitForecast("namespace forge")

	holder, _ := s.servers()
	holder.PowerOff()
	cut := time.Now()
	time.Sleep(recoveryAfter)
	s.requireContent()
	s.requireRecoveredInTime(cut)
}
