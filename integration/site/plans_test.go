package site

import (
	"regexp"
	"strings"
	"testing"
	"time"
)

// The tests in this file act only on what the short status prints, and judge by pods, files and requests.

func TestPlans_RestoreOneApplicationBeforeAnotherRecovers(t *testing.T) {
	s := newOperator(t)
	s.Node1.PowerOff()
	promised := s.awaitPlan(s.vault.claim(), recoveryStarts)
	s.Node2.Until("kubectl get node node1", "NotReady")
	nodeOff := s.awaitPlan("default/db", "stays down until node1 is back, or is known to be off")
	s.logScreens("outage", s.Node2)

	s.follow(nodeOff)
	s.awaitDB(s.Node2)
	s.requireNotRestored(s.books)
	s.logScreens("after-node-off", s.Node2)

	s.follow(s.awaitPlan(s.books.claim(), "stays down"))
	s.requireServing(s.Node2, s.books, "1")
	s.requireNotRestored(s.vault)
	s.logScreens("before-recovery", s.Node2)

	s.watchRecovery(promised)
	s.requireNoEmptyStart(s.Node2)
	s.requireOneWriter()
}

func TestPlans_RestoreOneApplicationAfterAnotherHasRecovered(t *testing.T) {
	s := newOperator(t)
	s.Node1.PowerOff()
	s.watchRecovery(s.awaitPlan(s.vault.claim(), recoveryStarts))
	s.requireNotRestored(s.books)
	s.Node2.Until("curl -sSf -m 5 'http://"+s.Node2.Address+":"+s.vault.port+"/cgi-bin/put?3'", "stored")
	s.logScreens("after-recovery", s.Node2)

	s.follow(s.awaitStatus(s.Node2, s.books.claim()+": stays down"))
	s.requireServing(s.Node2, s.books, "1")
	s.requireServing(s.Node2, s.vault, "1 3")
	s.awaitDB(s.Node2)
	s.requireNoEmptyStart(s.Node2)
	s.requireOneWriter()
}

// watchRecovery requires that vault's download starts at the promised time of day, and that vault then returns.
func (s operator) watchRecovery(promised string) {
	s.t.Helper()
	// The promise omits the seconds, and the job needs some to begin.
	const tolerance = 80 * time.Second
	sincePromised := func() time.Duration { return s.pastTimeOfDay(time.Now(), promised) }

	s.Node2.wrapRestic(holdDownloads)
	for s.Node2.until("find /run -maxdepth 1 -name downloading") == "" && sincePromised() <= tolerance {
		s.status(s.Node2)
		time.Sleep(2 * time.Second)
	}
	late := sincePromised()
	if s.Logf("the download starts %v after %s", late.Round(time.Second), promised); late < 0 || late > tolerance {
		s.t.Errorf("want between 0 and %v", tolerance)
	}

	s.awaitPlan(s.vault.claim(), "recovering, ")
	s.logScreens("recovering", s.Node2)
	s.Node2.Run("touch /run/downloaded")
	s.requireServing(s.Node2, s.vault, "1")
}

func TestPlans_RepairAStoppedK3s(t *testing.T) {
	s := newOperator(t)
	stopOnNode1 := func() {
		s.Node1.Run("systemctl stop k3s")
		s.Node2.Until("kubectl get node node1", "NotReady")
	}

	stopOnNode1()
	s.awaitStatus(s.Node2, "APPLICATIONS ARE DOWN")
	s.logScreens("k3s-stopped", s.Node2)
	s.repairK3s(s.Node1)

	stopOnNode1()
	s.Node2.Run("systemctl stop k3s")
	s.awaitStatus(s.Node2, "check k3s on node2")
	s.logScreens("k3s-stopped-on-both", s.Node2)
	s.repairK3s(s.Node1, s.Node2)
}

// Without a boot, only node1's systemd knows that k3s is starting.
func TestPlans_AwaitASlowK3s(t *testing.T) {
	s := newOperator(t)
	s.Node1.Write("/etc/systemd/system/k3s.service.d/slow.conf", "[Service]\nExecStartPre=/bin/sleep 150\n")
	s.Node1.Run("systemctl daemon-reload; systemctl restart --no-block k3s")
	for _, pause := range []time.Duration{75 * time.Second, time.Minute} {
		time.Sleep(pause)
		for _, h := range s.members() {
			status := s.harmlessStatus(h)
			advisesWaiting := strings.Contains(status, "wait until k3s on node1 has started")
			if !advisesWaiting || strings.Contains(status, "check k3s") {
				t.Errorf("%s doesn't advise only to wait for k3s", h.Name)
			}
		}
	}
	s.logScreens("k3s-starting", s.Node2)
	s.Node1.Run("systemctl show -p ActiveState k3s", "activating")
	s.requireRepaired()
}

// harmlessStatus returns a status that gives up no server, and has no step for two servers at once.
func (s operator) harmlessStatus(h *Host) string {
	s.t.Helper()
	status := s.status(h)
	harmful := regexp.MustCompile(`node off|node replace|volumes (restore|release)|unplug|` +
		`(?m:^(  do:| {8}).*node\d(,| and)? node\d)`)
	if advice := harmful.FindString(status); advice != "" {
		s.t.Errorf("%s advises %q, although both machines work", h.Name, advice)
	}
	return status
}

// repairK3s requires that all members advise a check of exactly these servers, which shows that k3s is stopped.
func (s operator) repairK3s(stopped ...*Host) {
	s.t.Helper()
	var steps []string
	for _, h := range stopped {
		steps = append(steps, "check k3s on "+h.Name+": ")
	}
	for _, h := range s.members() {
		s.awaitStatus(h, steps...)
		if got := strings.Count(s.harmlessStatus(h), "check k3s on"); got != len(stopped) {
			s.t.Errorf("%s has %d steps that check k3s, want %d", h.Name, got, len(stopped))
		}
	}

	status := s.status(s.Node2)
	for i, h := range stopped {
		step := strings.TrimPrefix(s.printed(status, steps[i]+".*"), steps[i])
		check, start, _ := strings.Cut(step, ". If it is stopped: sudo ")
		h.fails(3, check, "inactive (dead)")
		h.Run(start)
	}
	s.requireRepaired()
}

// requireRepaired requires that all applications are on node1, without a loss.
func (s operator) requireRepaired() {
	s.t.Helper()
	s.AwaitNodes(s.Servers()...)
	s.requireReceipts(s.Node1, "1 2")
	s.awaitDB(s.Node1)
	s.awaitHealthy()
}
