package site

import (
	"math/rand/v2"
	"os"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
)

// steady is how long a server must be heard before a new loss of it counts, and settled is well
// beyond the time after which its pods would have moved.
const steady, settled = 11 * time.Second, 9 * time.Second

func TestWorkloads_MoveOnlyWhenTheyShould(t *testing.T) {
	site := NewFrom(t, K3s)
	moveLeaderLeases(site, site.Node2, site.Node1)

	s := deployShop(site)
	page := ReadPage(t, "docs/set-up/workloads.md", "Volumes") // the site has no Longhorn
	s.Node2.Run(page.Command("workloads enable"), "enabled on both")
	s.Node1.Run("k3s kubectl run bare --image " + ContainerImage + ` --overrides '{"spec": {"nodeName": "node1"}}'`)
	s.gather(s.Node1)
	s.promote(s.Node1)
	s.Node2.Until(page.Exactly("sudo shimctl workloads"), "default/db", "needs shimctl node off", "stays up")
	s.Node2.Run("shimctl workloads --wide", "StatefulSet default/db", "needs proof", "has no controller")
	s.Node1.Run("! k3s kubectl auth can-i get secrets -A --as system:serviceaccount:kube-system:kineshim")
	if out, code := s.Node2.Try("echo node1 is off | shimctl node off node1"); code != 5 {
		t.Fatalf("a running server was accepted as off: %s", out)
	}

	// Without proof, only stateless pods move.
	s.Node1.PowerOff()
	s.await("till moves", func() string { return problem(s.request(tillPort)) })
	s.Node2.Until("shimctl status || true", "shimctl node off node1")
	s.Node2.Until("shimctl workloads | tr -s ' '", "default/db down node1", "default/till up node2")
	s.Node2.Run("k3s kubectl get pods -o wide db-0 bare | grep -c 'Running.*node1'", "2")
	s.Node2.Type("node1 is off", page.Command("node off"), "StatefulSet default/db")
	s.await("db moves", func() string { return problem(s.request(dbPort)) })
	s.Node2.Run("k3s kubectl get node node1 -o jsonpath={.spec.taints}", "out-of-service")
	s.Node2.Run("k3s kubectl get endpointslice kubernetes | grep -v " + s.Node1.Address)
	s.Node2.Run(page.Command("get events"), "LeaseReleased", "ServerLost", "Deleted", "ForceDeleted", "OutOfService")
	s.readmit(s.Node1)
	web := s.send(webPort)
	s.Node1.Until("k3s kubectl get pods -l app=web -o wide | grep 1/1.*Running", "node1", "node2")
	s.Node1.Run("k3s kubectl get pod bare", "Running")
	s.requireNoFailure("spreading", web())

	web = s.send(webPort)
	s.Node2.Run(page.Command("maintenance start"), "node1 is now the primary", "can be switched off")
	s.Node2.Run("shimctl status", "in maintenance")
	s.Node2.Reboot("reboot")
	s.AwaitNodes(s.Node2)
	s.Node2.Until(page.Command("maintenance end"), "takes pods again")
	s.requireNoFailure("maintenance", web())

	s.readmit(s.Node2)
	s.gather(s.Node1)
	web = s.send(webPort)
	// As containerd does with systemd's cgroup driver.
	s.Node1.Run("systemd-run --scope --unit cri-containerd-1 setsid -f sleep 600 &>/dev/null; "+
		"systemctl show -p Before cri-containerd-1.scope", "kineshim-workloads.service")
	s.Node1.Reboot("reboot")
	s.Node2.Run("k3s kubectl get pods -l 'app in (till,db)' -o wide | grep -c node2", "2")
	s.readmit(s.Node1)
	s.requireNoFailure("a reboot", web())
	s.requireOneWriter()

	s.Node1.Run(page.Command("workloads disable") + " && ! k3s kubectl get clusterrole kineshim")
	s.Node2.Run("shimctl workloads", "isn't enabled")
	page.RequireAllUsed()
}

// moveLeaderLeases decides where the controllers and the scheduler run. Either server may have won
// their leases at boot.
func moveLeaderLeases(s *Site, from, to *Host) {
	s.t.Helper()
	from.Run("systemctl stop k3s")
	to.Until("k3s kubectl -n kube-system get lease kube-controller-manager kube-scheduler --no-headers | "+
		"grep -c ' "+to.Name+"_'", "2")

	from.Run("systemctl start k3s")
	s.AwaitNodes(from)
}

func problem(err error) string {
	if err == nil {
		return ""
	}
	time.Sleep(100 * time.Millisecond)
	return err.Error()
}

func (s *shop) requireNoFailure(during string, result traffic) {
	s.t.Helper()
	if s.Logf("%s: %d of %d requests failed", during, result.failed, result.sent); result.failed > 0 {
		s.t.Errorf("the last one %v ago: %v", time.Since(result.lastFailure), result.lastError)
	}
}

// TestWorkloads_BriefSilenceDoesNoHarm has the faults that are only too short.
func TestWorkloads_StayThroughHarmlessFaults(t *testing.T) {
	s := newShop(t)
	s.installPlugs()
	all := []*Host{s.Node1, s.Node2, s.Witness}
	acted := regexp.MustCompile("ServerSilent|ServerLost|Deleted|Lease|Evicted|TakingOver")
	for _, fault := range []func(primary, standby *Host){
		func(primary, _ *Host) { primary.Run("systemctl restart kineshim") },
		func(_, standby *Host) { standby.Run("systemctl stop kineshim; sleep 9; systemctl start kineshim") },
		func(_, _ *Host) {
			s.must(s.Net.Cut(testnet.Both("node1", "node2")...))
			time.Sleep(settled)
			s.must(s.Net.HealAll())
		},
		func(primary, standby *Host) {
			primary.Run("shimctl pause")
			standby.PullCable(settled)
			time.Sleep(2 * time.Second)
			primary.Run("shimctl resume")
		},
		func(primary, standby *Host) { // a switch restarts, and one port is slow
			for _, h := range all {
				h.SetCable(false)
			}
			time.Sleep(settled)
			primary.SetCable(true)
			s.Witness.SetCable(true)
			time.Sleep(settled + 3*time.Second)
			standby.SetCable(true)
		},
		func(primary, standby *Host) { // a power cut, and one server boots slowly
			for _, h := range all {
				h.PowerOff()
			}
			s.PowerOn(primary, s.Witness)
			s.AwaitNodes(primary)
			time.Sleep(settled)
			s.PowerOn(standby)
		},
	} {
		primary, standby := s.Primary()
		time.Sleep(steady)
		fault(primary, standby)
		s.Primary()
		if events := primary.events(); acted.MatchString(events) {
			t.Fatal(events)
		}
	}
	if n := s.timesSwitchedOff(); n > 0 {
		t.Errorf("a server was switched off %d times", n)
	}
}

// Pods keep running on a server that is cut off, so only the power switch keeps db from running twice.
func TestWorkloads_ExclusivePodRunsOnceInPartitions(t *testing.T) {
	s := newShop(t)
	s.installPlugs()
	seed, _ := strconv.ParseUint(os.Getenv("SEED"), 10, 64) // 0 by default
	t.Logf("SEED=%d", seed)
	r := rand.New(rand.NewPCG(seed, 0))
	const rounds = 6
	for round := range rounds {
		holder := s.Node1
		if s.Node1.until("k3s kubectl get pod db-0 -o jsonpath={.spec.nodeName}", "node") == "node2" {
			holder = s.Node2
		}
		s.promote(s.Servers()[r.IntN(2)])
		time.Sleep(steady)
		other, before := s.other(holder).Name, s.timesSwitchedOff()
		cuts := testnet.Around(holder.Name, other, "witness")
		if round%3 > 0 { // otherwise its server is isolated
			cuts = slices.DeleteFunc(append(cuts, testnet.Both(other, "witness")...),
				func(testnet.Cut) bool { return r.IntN(2) == 0 })
		}
		s.Logf("cut %v", cuts)
		s.must(s.Net.Cut(cuts...))
		time.Sleep(settled + time.Duration(3+r.IntN(6))*time.Second)
		s.must(s.Net.HealAll())
		if n := s.timesSwitchedOff() - before; n > 1 || n == 0 && round%3 == 0 {
			t.Errorf("switched off %d times", n)
		}
		for _, h := range s.Servers() {
			if !h.isOn() {
				s.PowerOn(h)
			}
		}
		s.readmit(holder)
		s.requireOneWriter()
	}
}
