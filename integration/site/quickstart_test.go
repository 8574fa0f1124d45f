package site

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"
)

const quickstartPage = "docs/start/quickstart.md"

// laptop runs kubectl outside the cluster.
type laptop struct {
	*Site
	kubectl string
}

func newLaptop(s *Site, kubeconfig string) laptop {
	path := filepath.Join(s.Share(), "kubeconfig")
	s.must(os.WriteFile(path, []byte(kubeconfig), 0o600))
	const format = "%s/kubernetes/kubectl --kubeconfig %s --cache-dir %[2]s.cache --request-timeout 5s "
	return laptop{s, fmt.Sprintf(format, s.files, path)}
}

// until repeats kubectl until it succeeds and prints the text.
func (l laptop) until(args, prints string) {
	l.t.Helper()
	began := time.Now()
	l.await("kubectl "+args, func() string {
		out, err := l.Laptop(l.kubectl + args)
		if err != nil || !strings.Contains(out, prints) {
			time.Sleep(retryEvery)
			return fmt.Sprint(out, err)
		}
		return ""
	})
	l.Logf("laptop$ kubectl %s: succeeded after %.1f s", args, time.Since(began).Seconds())
}

// writes requires a write through the virtual address, and that all earlier ones are still there.
func (l laptop) writes(written *[]string) {
	l.t.Helper()
	name := fmt.Sprint("step", len(*written))
	l.until("label --overwrite secret shop "+name+"=done", "labeled")
	*written = append(*written, name)
	out, err := l.Laptop(l.kubectl + "get secret shop --show-labels")
	l.must(err)
	l.must(contains(out, *written))
}

// quickstart follows the page, from bare machines to a protected site.
type quickstart struct {
	*Site
	page *Page
	ntfy pushes
}

// The workflow real-k3s.yml runs this test too, so it must not need k3s's add-ons.
func TestQuickstart_AndFailoverTest(t *testing.T) {
	s := &quickstart{Site: New(t, Bare), page: ReadPage(t, quickstartPage)}
	s.RecordNetworks(s.members()...)
	s.createCluster()
	l := s.installK3s()
	s.Node1.Deploy()

	recoveryKey := s.backUp()
	s.addVolume()
	s.addAlarms()
	s.setWindow()

	s.requireObjectInBackup(recoveryKey)
	s.requireFileInBackup(recoveryKey)
	s.requireQuietDoctor()
	s.requireNoIncident()
	s.page.RequireAllUsed()

	s.testFailover(l)
}

// onServers runs a command on both servers at once.
func (s *quickstart) onServers(command string) {
	s.t.Helper()
	Wait(s.Node1.Start(command), s.Node2.Start(command))
}

func (s *quickstart) createCluster() {
	prepare := "cd /lab/dist; " + s.page.Command("apt-get update") + "\n"
	witness := s.Witness.Start(prepare + s.page.Command("./raftwitness_"))
	s.onServers(prepare + s.page.Command("./kineshim_"))
	witness()

	out := s.Node1.Run(s.page.Command("kineshim init"))
	s.Join(out)
	for _, join := range []string{"| kineshim join", "| raftwitness join"} {
		s.page.Command(join) // the same as init prints, but with a shortened token
		s.must(contains(out, []string{join}))
	}
}

func (s *quickstart) installK3s() laptop {
	s.Node1.Run(s.page.Command("install-command |"), "stable release")
	if strings.Contains(s.Node2.Run(s.page.Command("install-command |")), "stable release") {
		s.t.Error("the second server's version isn't pinned")
	}
	s.AwaitNodes(s.Servers()...)
	s.Node1.Run(s.page.Command("get nodes"), "node1", "node2")

	token := s.Node1.Run(s.page.Command("server/token"))
	s.Node2.Run(s.page.Command("server/token"), token)
	_, password, _ := strings.Cut(token, "::server:")
	if agent := s.Node2.Run(s.page.Command("--agent"), VIP); strings.Contains(agent, password) {
		s.t.Error("agents get the server token")
	}

	return newLaptop(s.Site, s.Node2.Run(s.page.Command("k3s kubeconfig"), VIP))
}

func (s *quickstart) testFailover(l laptop) {
	page := ReadPage(s.t, "docs/start/failover-test.md")
	var written []string
	requirePrimary := func(h *Host) {
		s.t.Helper()
		h.Until("shimctl status || true", h.Name+" is the primary")
		l.writes(&written)
		s.RequireNetworksUnchanged(h.Name + " has become the primary")
	}
	s.Node1.Run(page.Command("shimctl wait"))
	requirePrimary(s.Node1)

	s.Node2.Run(page.Block("promote node2"))
	requirePrimary(s.Node2)
	s.Node2.Run(page.Block("promote node1"))
	requirePrimary(s.Node1)

	const pods = `k3s kubectl get pods -o custom-columns=:.metadata.uid,:.status.containerStatuses[0].containerID`
	s.Node1.Until("k3s kubectl rollout status daemonset shop")
	before := s.Node1.Run(pods)
	watch := s.Node2.Start("timeout 15 sh -c '"+page.Command("--watch")+"' || true", "node2 is the primary")
	s.Node1.Run(page.Command("kill -s KILL"))
	watch()
	requirePrimary(s.Node2)
	s.Node1.Run(page.Command("&& sudo shimctl promote node1"))
	requirePrimary(s.Node1)
	s.Node1.Run(pods, before)

	earlier := len(s.ntfy.all())
	s.Node1.PowerOff()
	l.writes(&written)
	requirePrimary(s.Node2)
	s.awaitPush(earlier, "node2 has taken over from node1")
	l.until("get node node1", "NotReady")
	s.Node2.CheckApplication()
	s.PowerOn(s.Node1)
	s.Node2.Run(page.Command("shimctl wait"))
	s.AwaitNodes(s.Node1)

	s.Witness.PowerOff()
	s.Node2.Until("! shimctl status", "not reachable")
	l.writes(&written)
	s.PowerOn(s.Witness)
	s.Node2.Run(page.Command("shimctl wait"))
	s.Node2.Run(page.Command("shimctl history"), "node2")
	page.RequireAllUsed()

	// Nobody is there after a power cut of the whole site.
	for _, h := range []*Host{s.Node2, s.Node1, s.Witness} {
		h.PowerOff()
	}
	s.PowerOn(s.Node1, s.Node2, s.Witness)
	l.writes(&written)
	s.Node1.CheckApplication()
	s.Node1.Run("shimctl wait")
	s.RequireNetworksUnchanged("a power cut of the whole site")
}
