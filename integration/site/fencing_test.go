package site

import (
	"math"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
)

// recreated is exclusive, and a drain leaves it.
const recreated = `apiVersion: apps/v1
kind: Deployment
metadata: {name: recreated}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: recreated}}
  template:
    metadata: {labels: {app: recreated}}
    spec: {terminationGracePeriodSeconds: 1, containers: [{name: main, image: ` + ContainerImage + `}]}
`

func TestWorkloads_PowerSwitchAndCrashes(t *testing.T) {
	s := newShop(t)
	s.installPlugs()
	requireCommands := func(want int) {
		t.Helper()
		if got := s.timesSwitchedOff(); got != want {
			t.Fatalf("the plugs have had %d commands, not %d", got, want)
		}
	}
	prepare := func(victim *Host) {
		s.gather(victim)
		s.promote(s.other(victim))
		time.Sleep(steady)
	}
	refuseNext := func(commands int) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.refusals, s.switchedOff = commands, 0
	}

	// kineshim is killed during a rescue, and the plug refuses its successor's first command.
	prepare(s.Node1)
	refuseNext(math.MaxInt) // the kill may come after the first attempt
	killed := s.Node2.killWhenLogged("marked the pod as not ready")
	s.Node1.SetCable(false)
	began := time.Now()
	killed()
	s.Node2.until("test $(systemctl show --value -p NRestarts kineshim) = 1")
	refuseNext(1)
	s.awaitRecovery("a crash during a rescue, and a refused off", began, time.Minute, tillPort, dbPort)
	s.Node2.Run("journalctl -u kineshim | grep 'gives no proof'", "switch off with")
	requireCommands(2)
	s.switchOnAsAdvised(s.Node1)
	s.readmit(s.Node1)

	// It is killed while the plug switches off.
	prepare(s.Node1)
	s.mu.Lock()
	s.onOff = func() { s.Node2.Try("systemctl kill --signal KILL --kill-who main kineshim") }
	s.mu.Unlock()
	s.Node1.SetCable(false)
	s.awaitRecovery("a crash during a power-off", time.Now(), time.Minute, tillPort, dbPort)
	requireCommands(3)
	s.readmit(s.Node1)

	// It is killed after the plug has refused, before it retries.
	prepare(s.Node1)
	s.mu.Lock()
	s.refusals = 1
	s.mu.Unlock()
	killed = s.Node2.killWhenLogged("gives no proof")
	s.Node1.SetCable(false)
	began = time.Now()
	killed()
	s.awaitRecovery("a crash between two attempts to switch off", began, time.Minute, tillPort, dbPort)
	requireCommands(5)
	s.readmit(s.Node1)

	// It is killed during a drain.
	s.gather(s.Node1)
	web := s.send(webPort)
	killed = s.Node1.killWhenLogged("evicted the pod")
	if _, code := s.Node1.Try("sleep 1; shimctl maintenance start"); code == 0 {
		t.Error("the interrupted drain has succeeded")
	}
	killed()
	s.Node1.Until("shimctl maintenance start", "can be switched off")
	s.Node1.Run("shimctl maintenance end")
	s.requireNoFailure("a crash during a drain", web())

	// A server that someone else has cordoned reboots, with an exclusive pod.
	s.Node1.Write("/root/recreated.yaml", recreated)
	s.Node1.Run(`k3s kubectl cordon node2 && k3s kubectl apply -f /root/recreated.yaml
		k3s kubectl wait --for=condition=Available deployment/recreated && k3s kubectl uncordon node2
		k3s kubectl cordon node1`)
	s.BIOS = bios
	advice := s.Node2.Start(`until { shimctl status || true; } | grep -C40 'down until node1 is back'; do sleep 1; done
		echo With --wide:; shimctl status --wide || true`)
	s.Node1.Reboot("reboot")
	short, wide, _ := strings.Cut(advice(), "With --wide:")
	advisesWaiting := strings.Contains(short, "if node1 is restarting, wait") && strings.Contains(wide, "wait for node1")
	if !advisesWaiting || strings.Contains(short, "node off") || strings.Contains(short+wide, "unplug") {
		t.Errorf("during a planned reboot: %s\n%s", short, wide)
	}
	s.AwaitNodes(s.Node1)
	s.Node2.Run("k3s kubectl get events --field-selector source=kineshim,reason=ShuttingDown", "node1")
	s.Node1.Until("! k3s kubectl get node node1 -o yaml | grep kineshim/shutdown && k3s kubectl get node node1",
		"SchedulingDisabled")
	requireCommands(5)
	s.requireOneWriter()
}

// switchOnAsAdvised follows the alarm about a server that kineshim has switched off.
func (s *shop) switchOnAsAdvised(h *Host) {
	s.t.Helper()
	remedy := "sudo shimctl node on " + h.Name
	s.awaitAlarm("wrong", healthcode.ServerSwitchedOff, remedy)
	s.Witness.Until("raftwitness status || true", remedy)
	s.other(h).Run("shimctl status --wide >/root/status || ! grep 'node replace' /root/status")
	h.SetCable(true)
	s.other(h).Run(remedy, "is switched on")
	h.awaitBoot()
}

func TestWorkloads_SpreadBackWithoutFailedRequests(t *testing.T) {
	s := newShop(t)
	s.installIngress()
	s.installPlugs()
	s.gather(s.Node1)
	s.promote(s.Node1)
	time.Sleep(steady)
	awaitReplicas := func(nodes string) {
		t.Helper()
		for _, app := range []string{"web", "traefik", "coredns"} {
			s.Node2.Until(`k3s kubectl get pods -o wide --no-headers -l app=`+app+` |
				awk '$2 == "1/1" && $3 == "Running" {print $(NF-2)}' | sort | xargs`, nodes)
		}
	}
	s.Node1.SetCable(false)
	awaitReplicas("node2 node2")
	s.awaitRecovery("a pulled cable", time.Now(), time.Minute, webPort, tillPort, dbPort)
	s.switchOnAsAdvised(s.Node1)
	s.readmit(s.Node1)

	web, till := s.send(webPort), s.send(tillPort)
	awaitReplicas("node1 node2")
	time.Sleep(settled) // the last replacement gets requests too
	s.requireNoFailure("spreading, to web", web())
	s.requireNoFailure("spreading, to till", till())
	s.awaitAlarm("well", healthcode.ServerSwitchedOff, "Resolved")

	s.Logf("someone else drains a server")
	s.Node2.Run("k3s kubectl drain node1 --pod-selector 'app in (web,traefik,coredns)'")
	awaitReplicas("node2 node2")
	s.Node2.Until("k3s kubectl get node node1 -o jsonpath={.metadata.annotations}", "kineshim/foreign-cordon")
	s.Node2.Run("k3s kubectl uncordon node1")
	awaitReplicas("node1 node2")
	s.requireOneWriter()
}
