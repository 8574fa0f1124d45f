package site

import (
	"strings"
	"testing"
	"time"
)

// k3sPrograms selects k3s and its parts for pkill, on one host.
const k3sPrograms = "-x 'k3s|kube-.*|kubelet|containerd'"

func TestWorkloads_LeaveAServerWhoseK3sFails(t *testing.T) {
	const limit = 90 * time.Second
	s := newShop(t)
	s.installIngress()
	s.installPlugs()
	requirePrimary := func(want *Host) {
		t.Helper()
		if primary, _ := s.Primary(); primary != want {
			t.Fatalf("%s is the primary", primary.Name)
		}
	}
	// requireMove waits until till has moved, and fails if any request has failed later than the limit.
	requireMove := func(fault string, to *Host, cause func()) {
		t.Helper()
		web, till, began := s.send(webPort), s.send(tillPort), time.Now()
		cause()
		to.Until("k3s kubectl get pod -l app=till --field-selector spec.nodeName="+to.Name, "1/1")
		s.awaitRecovery(fault, began, limit, tillPort)
		time.Sleep(time.Until(began.Add(limit + 3*time.Second)))
		for name, result := range map[string]traffic{"web": web(), "till": till()} {
			last := max(0, result.lastFailure.Sub(began))
			if s.Logf("%s: %d requests to %s failed, the last after %v", fault, result.failed, name, last); last > limit {
				t.Errorf("the limit is %v", limit)
			}
		}
	}

	s.gather(s.Node1)
	s.promote(s.Node1)
	s.Node1.Run("systemctl restart k3s")
	s.AwaitNodes(s.Node1)
	time.Sleep(time.Minute)
	if requirePrimary(s.Node1); strings.Contains(s.Node2.events(), "is not Ready") {
		t.Fatal("a restart of k3s has moved pods")
	}

	requireMove("k3s hangs on the primary", s.Node2, func() {
		s.Node1.Run("pkill -STOP " + k3sPrograms + "; pkill -KILL -x busybox")
	})
	requirePrimary(s.Node2)
	s.Node2.Run("shimctl history", "the Node of node1 is not Ready")
	s.Node1.Run("pkill -KILL " + k3sPrograms)
	s.readmit(s.Node1)
	s.Node2.Until("k3s kubectl get pods -l app=web -o wide | grep 1/1.*Running", "node1", "node2")

	s.gather(s.Node1)
	requireMove("k3s stops on the standby", s.Node2, func() { s.Node1.Run("systemctl stop k3s") })

	// A routine restart hands the address to the server without k3s, while the rate limit is in effect.
	s.Node2.Run("k3s kubectl annotate --overwrite node node2 kineshim/took-over=$(date -u +%FT%TZ)")
	s.Node2.Run("systemctl restart kineshim")
	restarted := time.Now()
	s.Node2.Until("shimctl history | grep -c 'the Node of node1 is not Ready'", "2")
	s.awaitRecovery("a restart of kineshim beside a stopped k3s", restarted, limit/3, webPort, tillPort)
	requirePrimary(s.Node2)
	s.Node2.Until("shimctl wait 2>&1", "armed", "warning: k3s is down on node1", "node_not_ready (node1)")

	// An operator's switchover isn't undone, but reported.
	s.promote(s.Node1)
	s.Node1.Until("shimctl status", "APPLICATIONS ARE DOWN", "shimctl promote node2")
	s.Node1.Until("shimctl status --wide", "down: the virtual address is on node1")
	s.promote(s.Node2)
	s.awaitRecovery("the remedy", time.Now(), limit/3, webPort, tillPort)

	if events := s.Node2.events(); strings.Contains(events, "ForceDeleted") || strings.Contains(events, "OutOfService") ||
		s.timesSwitchedOff() > 0 {
		t.Errorf("a running machine was treated as lost:\n%s", events)
	}
	s.requireOneWriter()
}
