package site

import (
	"encoding/json"
	"fmt"
	"os"
	"regexp"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

const (
	applicationFiles = "/lab/files/applications"
	installVector    = `cp ` + applicationFiles + `/env/lib/vector.so /usr/lib/postgresql/15/lib/
		cp ` + applicationFiles + `/env/share/extension/vector* /usr/share/postgresql/15/extension/`
	callAPI = "curl -sSf -m 10 -u boss:correct-horse -H 'Content-Type: application/json' "
)

// startGitea writes the variables into app.ini, as the entry point of Gitea's image does.
const startGitea = `useradd -m git; cd /home/git; mkdir -p custom/conf
export PATH=` + applicationFiles + `/env/bin:$PATH GITEA_WORK_DIR=/home/git
printf '[security]\nINSTALL_LOCK=true\n[cron.update_checker]\nENABLED=false\n[database]\n' >custom/conf/app.ini
env | sed -n s/^GITEA__database__//p >>custom/conf/app.ini
chown -R git .
runuser -u git -- gitea migrate >/dev/null
runuser -u git -- gitea admin user create --username boss --password correct-horse --email boss@example.com --admin
systemd-run --uid git -E PATH -E GITEA_WORK_DIR gitea web`

const startMiniflux = `systemd-run -E DATABASE_URL -E RUN_MIGRATIONS -E CREATE_ADMIN=1 -E ADMIN_USERNAME=boss \
	-E ADMIN_PASSWORD=correct-horse ` + applicationFiles + `/usr/bin/miniflux`

// realApplication runs on the spare host, which no fault touches.
type realApplication struct {
	// write stores the item whose number replaces ITEM, and list prints all as "item-N".
	name, write, list string

	next         int
	acknowledged []int
	count        atomic.Int64
}

// use writes until the result is called.
func (a *realApplication) use(h *Host) (stop func()) {
	var stopped atomic.Bool
	var writer sync.WaitGroup
	writer.Go(func() {
		for ; !stopped.Load(); time.Sleep(300 * time.Millisecond) {
			a.next++
			if _, err := h.execute(strings.ReplaceAll(a.write, "ITEM", fmt.Sprint(a.next)), ""); err == nil {
				a.acknowledged = append(a.acknowledged, a.next)
				a.count.Add(1)
			}
		}
	})
	return func() {
		stopped.Store(true)
		writer.Wait()
	}
}

// underUse runs an event while each application writes, and requires that none loses an acknowledged item.
func (s *Site) underUse(all []*realApplication, what string, event func()) {
	s.t.Helper()
	progress := func() {
		for _, a := range all {
			want := a.count.Load() + 3
			s.await(a.name+" writes", func() string {
				if a.count.Load() < want {
					return "it doesn't"
				}
				return ""
			})
		}
	}
	func() {
		for _, a := range all {
			defer a.use(s.Spare)()
		}
		progress()
		event()
		progress()
	}()
	for _, a := range all {
		stored := s.Spare.until(a.list)
		for _, n := range a.acknowledged {
			if !strings.Contains(stored, fmt.Sprintf(`"item-%d"`, n)) {
				s.t.Fatalf("%s: %s has lost item %d: %s", what, a.name, n, stored)
			}
		}
		s.Logf("%s: %s has all %d acknowledged items, of %d attempts", what, a.name, len(a.acknowledged), a.next)
	}
}

// variables returns a recipe's variables as shell commands, with the values in a Secret.
func (h *Host) variables(recipe, secret string) string {
	var stored struct{ Data map[string][]byte }
	h.site.must(json.Unmarshal([]byte(h.until("k3s kubectl get secret -o json "+secret)), &stored))
	return "set -a\n" + os.Expand(recipe, func(key string) string { return string(stored.Data[key]) }) + "\n"
}

func (s *Site) startRealApplications(page *Page) []*realApplication {
	s.Node1.Run(page.Command("create gitea"))
	s.Spare.Run(s.Node1.variables(page.File("GITEA__"), "gitea-db") + startGitea)
	s.Node1.Run(page.Command("create miniflux"))
	s.Spare.Run(s.Node1.variables(page.File("DATABASE_URL"), "miniflux-db") + startMiniflux)

	s.Node1.Run(installVector)
	s.Node1.fails(1, page.Command("--extension vector"), "node2", "vector")
	s.Node2.Run(installVector)
	uri := regexp.MustCompile(`postgresql://\S+`).FindString(s.Node2.Run(page.Command("--extension vector")))
	psql := "timeout 10 psql -At '" + uri + "' -c "
	s.Spare.Run(psql + `"CREATE EXTENSION IF NOT EXISTS vector; CREATE TABLE photos (name text, v vector(3));
		CREATE INDEX nearest ON photos USING hnsw (v vector_l2_ops)"`)
	const tune = "SET enable_seqscan = off; SET hnsw.ef_search = 1000; "
	const search = "SELECT to_json(name) FROM photos ORDER BY v <-> '[0,0,0]' LIMIT 1000"

	all := []*realApplication{
		{name: "Gitea", write: callAPI + `localhost:3000/api/v1/orgs -d '{"username": "item-ITEM"}'`,
			list: callAPI + "'localhost:3000/api/v1/orgs?limit=50&page=[1-12]'"},
		{name: "Miniflux", write: callAPI + `localhost:8080/v1/categories -d '{"title": "item-ITEM"}'`,
			list: callAPI + "localhost:8080/v1/categories"},
		{name: "pgvector", write: psql + `"INSERT INTO photos VALUES ('item-ITEM', '[ITEM,1,2]')"`,
			list: psql + `"` + tune + "EXPLAIN " + search + `" | grep 'using nearest' && ` + psql + `"` + tune + search + `"`},
	}
	for _, a := range all {
		s.Spare.Until(a.list)
	}
	return all
}

func TestDatabases_RealApplications(t *testing.T) {
	page := ReadPage(t, "docs/set-up/applications.md", "Settings", declareSection)
	s := New(t, WithPostgres)
	s.PowerOn(s.Spare)
	s.InstallPackages()
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Node1)
	s.Node1.Run(page.Command("create wiki"))
	all := s.startRealApplications(page)
	s.Node1.Run("shimctl workloads disable; systemctl disable --now k3s") // it was needed only for the Secrets

	s.underUse(all, "changes of another database", func() {
		s.Node2.Run("echo 'CREATE TABLE pages AS SELECT 4711;' >wiki.sql; " + page.Command("database import"))
		s.Node2.Run("echo 'TABLE pages' | "+page.Command("database psql"), "4711")
		s.Node2.Run(page.Command("database list"), "wiki", "gitea")
		s.Node2.Run(answer("drop wiki", page.Command("database drop")))
	})
	page.RequireAllUsed()

	s.makePrimary(s.Node1)
	s.underUse(all, "a power cut of the primary", s.Node1.PowerOff)

	s.Node1.Reinstall()
	Wait(s.Node1.Install("kineshim"))
	s.underUse(all, "a replaced standby that takes over", func() {
		s.Node1.Run(joinCommand(t, s.Node2.Run("shimctl node replace node1")), "vector")
		s.Node2.Until("shimctl status", "vector")
		s.Node1.Run(installVector)
		s.Node2.Until("shimctl status && ! shimctl status | grep vector")
		s.Node2.Run("shimctl promote node1 && shimctl wait")
	})
	s.Node1.Run("shimctl verify")

	s.mountNAS()
	setup := s.Node1.Run("shimctl backup setup /mnt/nas/kineshim", "Verified")
	for _, h := range []*Host{s.Node1, s.Node2, s.Witness} {
		h.Reinstall()
	}
	s.InstallPackages()
	s.mountNAS()
	Wait(s.Node1.Start(installVector), s.Node2.Start(installVector))
	s.Node1.Write("/root/key", regexp.MustCompile(`AGE-SECRET-KEY-\S+`).FindString(setup))
	s.CreateCluster("--from /mnt/nas/kineshim --recovery-key-file /root/key")
	s.underUse(all, "a recovery from the backup", func() { s.Node1.Run("shimctl backup verify", "Verified") })
}
