package site

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
)

// runsGitea is the configuration of Gitea's rootless image, with gitea.sh as its entry point.
const runsGitea = `{"User": "1000:1000", "Entrypoint": ["gitea"], "Env": ["PATH=/usr/local/bin:/usr/bin:/bin",
	"HOME=/var/lib/gitea/git", "GITEA_WORK_DIR=/var/lib/gitea", "GITEA_APP_INI=/etc/gitea/app.ini"]}`

const (
	notesReadme = "repos/demo/notes/raw/README.md"
	notesIssue  = "repos/demo/notes/issues/1"
	readmeText  = "only in the volume"
	issueTitle  = "only in the database"
)

// tutorial follows docs/start/tutorial.md. The witness does through Gitea's API what the reader does
// in a browser.
type tutorial struct {
	*Site
	page     *Page
	password string
}

func newTutorial(t *testing.T) *tutorial {
	s := &tutorial{page: ReadPage(t, "docs/start/tutorial.md"), Site: New(t, WithPostgres)}
	s.addImage("gitea", s.find(`image: (\S+)`, s.page.Command("image:")), runsGitea)
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Servers()...)
	s.Node1.Write("/root/addons.yaml", addons+"---\n"+localPathClass)
	s.Node1.Run("k3s kubectl apply -f /root/addons.yaml")
	Wait(s.Node1.equip(), s.Node2.equip())
	s.Node1.Run(ReadPage(t, quickstartPage).Command("backup setup"))
	return s
}

func TestTutorial_PowerCutAndRestore(t *testing.T) {
	s := newTutorial(t)
	s.startGitea()
	s.backUp()
	s.cutPower()
	s.undoMistake()

	s.Node2.Run(answer("drop gitea", "{\n"+s.page.Block("database drop")+"\n}"))
	s.Node2.Run("! shimctl database list | grep gitea")
	s.page.RequireAllUsed()
}

// find returns the first group of a pattern's match.
func (s *tutorial) find(pattern, text string) string {
	s.t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		s.t.Fatalf("there is no %q in: %s", pattern, text)
	}
	return match[1]
}

func (s *tutorial) api(path string) string {
	return "curl -sSf -m 30 -u demo:" + s.password + " -H 'Content-Type: application/json' " +
		"http://" + VIP + "/api/v1/" + path
}

// startGitea puts the volume on node1, as the page assumes.
func (s *tutorial) startGitea() {
	h := s.Node1
	h.Run(s.page.Command("database create"))
	h.Run(s.page.Command("kubectl apply"))
	h.Write("/root/provision",
		strings.NewReplacer("$name", "gitea", "$node", h.Name, "$source", "local: {path: $dir}").Replace(provision))
	h.Run(". provision")
	h.Run("timeout 5m " + s.page.Command("rollout status"))
	s.password = s.find(`password is '(\w+)'`, h.Run(s.page.Command("user create")))
	s.Witness.Until(s.api("user"), "demo@example.com")
	s.Witness.Run(s.api("user/repos") + ` -o /dev/null -d '{"name": "notes", "auto_init": true, "readme": "Default",
		"description": "` + readmeText + `"}'`)
	s.Witness.Run(s.api(notesReadme), readmeText)
}

func (s *tutorial) backUp() {
	s.Node1.Run(s.page.Command("shimctl workloads"), "gitea", "node1")
	s.Node1.Run(s.page.Command("volumes backup"))
	s.Witness.Run(s.api("repos/demo/notes/issues") + ` -o /dev/null -d '{"title": "` + issueTitle + `"}'`)
}

func (s *tutorial) cutPower() {
	s.makePrimary(s.Node2)
	s.Node1.Run(s.page.Block("promote node1"))
	s.Node1.PowerOff()
	restore := s.page.Command("volumes restore")
	s.Node2.Until(s.page.Command("shimctl status")+" || true", "node2 is the primary", string(healthcode.PodsPinned),
		restore)
	s.Witness.Run("! " + s.api(notesReadme))

	began := time.Now()
	s.Node2.Run(answer("node1 is off", s.page.Command("node off")))
	s.Node2.Run(answer("replace files", restore), "Restored")
	s.Witness.Until(s.api(notesReadme), readmeText)
	s.Logf("Gitea answers %.1f s after the first command", time.Since(began).Seconds())
	s.Witness.Run(s.api(notesIssue), issueTitle)

	s.PowerOn(s.Node1)
	s.Node2.Run(s.page.Command("--for healthy"))
	s.Node2.Run("k3s kubectl get pod -l app=gitea -o jsonpath={..nodeName} | grep -x node2")
}

func (s *tutorial) undoMistake() {
	s.Node2.Run(s.page.Command("backup now"))
	s.Witness.Run(s.api(notesIssue) + " -X DELETE")
	s.Witness.Run("! "+s.api(notesIssue), "404")
	s.Node2.Run(answer("replace gitea", "{\n"+s.page.Block("restore --database")+"\n}"))
	s.Witness.Until(s.api(notesIssue), issueTitle)
	s.Witness.Run(s.api(notesReadme), readmeText)
}
