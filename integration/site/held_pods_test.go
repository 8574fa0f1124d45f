package site

import (
	"fmt"
	"os"
	"path/filepath"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// recreatedFormat is a Deployment with the strategy Recreate, the pod's annotations, and more of its specification.
const recreatedFormat = `apiVersion: apps/v1
kind: Deployment
metadata: {name: %[1]s}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: %[1]s}}
  template:
    metadata: {labels: {app: %[1]s}, annotations: {%[2]s}}
    spec:
      terminationGracePeriodSeconds: 1
      %[3]s
      containers: [{name: main, image: ` + ContainerImage + `, volumeMounts: [{name: data, mountPath: /data}]}]
`

const (
	scratchVolume  = "volumes: [{name: data, emptyDir: {}}]"
	hostPathVolume = "volumes: [{name: data, hostPath: {path: /srv}}]"
	ownLimit       = "\n      tolerations: [{key: node.kubernetes.io/unreachable, operator: Exists, " +
		"effect: NoExecute, tolerationSeconds: 300}]"
	markedExclusive = "kineshim/kind: exclusive"

	tenYears = "315360000"
)

// frozenTolerations is a policy that refuses to hold any pod.
const frozenTolerations = `apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicy
metadata: {name: frozen}
spec:
  matchConstraints: {resourceRules: [{apiGroups: [""], apiVersions: [v1], operations: [UPDATE], resources: [pods]}]}
  validations: [{expression: object.spec.tolerations == oldObject.spec.tolerations}]
---
apiVersion: admissionregistration.k8s.io/v1
kind: ValidatingAdmissionPolicyBinding
metadata: {name: frozen}
spec: {policyName: frozen, validationActions: [Deny]}
`

func (h *Host) deployRecreated(name, annotations, spec string) {
	h.Write("/root/recreated.yaml", fmt.Sprintf(recreatedFormat, name, annotations, spec))
	h.Run("k3s kubectl apply -f /root/recreated.yaml")
	h.Until(podsOf(name), "Running")
}

// podsOf returns a command that prints the state and the Node of an application's pods, on one line.
func podsOf(app string) string {
	return "k3s kubectl get pods -l app=" + app + ` -o jsonpath='{range .items[*]}` +
		`[{.status.phase} {.spec.nodeName}{.metadata.deletionTimestamp}]{end}'`
}

func hasOnePod(app string, on *Host) string {
	return fmt.Sprintf(`pods=$(%s); echo $pods; test "$pods" = '[Running %s]'`, podsOf(app), on.Name)
}

// hasLimit returns a command that tests for how many seconds an application's pod tolerates an unreachable Node.
func hasLimit(app, seconds string) string {
	return fmt.Sprintf(`limit=$(k3s kubectl get pods -l app=%s -o jsonpath='{.items[*].spec.tolerations`+
		`[?(@.key=="node.kubernetes.io/unreachable")].tolerationSeconds}') && test "$limit" = %q`, app, seconds)
}

func TestWorkloads_HeldPodsWaitForProof(t *testing.T) {
	// Kubernetes would evict a pod after five minutes, and detach its volume after another six.
	const cutFor = 12 * time.Minute

	s := &shop{Site: NewFrom(t, K3s)}
	victim, survivor := s.Node1, s.Node2
	survivor.Run("k3s kubectl cordon " + survivor.Name)
	survivor.Write("/root/frozen.yaml", frozenTolerations)
	survivor.Run("k3s kubectl apply -f /root/frozen.yaml")
	s.installLedger()
	s.await("the ledger answers", func() string { return problem(s.request(ledgerPort)) })
	survivor.deployRecreated("files", "", hostPathVolume)
	survivor.deployRecreated("scratch", "", scratchVolume)
	survivor.deployRecreated("impatient", "", hostPathVolume+ownLimit)

	s.Logf("a refused patch is reported")
	survivor.AwaitCondition(healthcode.PodsNotHeld, survivor.Name, health.Failing)
	survivor.Run("k3s kubectl delete -f /root/frozen.yaml")
	survivor.AwaitCondition(healthcode.PodsNotHeld, survivor.Name, health.OK)
	survivor.Run(hasLimit("ledger", tenYears))

	s.Logf("one pod starts just before the cut, and is held only after the taint")
	for _, h := range s.Servers() {
		h.Run("systemctl stop kineshim-checks.timer kineshim-checks")
	}
	survivor.deployRecreated("late", markedExclusive, scratchVolume)
	survivor.Run("k3s kubectl uncordon " + survivor.Name)
	victim.SetCable(false)
	cut := time.Now()
	survivor.Until("k3s kubectl get node "+victim.Name+" -o jsonpath={..effect}", "NoExecute")
	survivor.Run(hasLimit("late", "300") + " && systemctl start kineshim-checks.timer")
	survivor.Until(hasLimit("late", ""))

	time.Sleep(cutFor - time.Since(cut))
	for _, app := range []string{"ledger", "files", "late"} {
		survivor.Run(hasOnePod(app, victim))
	}
	for _, app := range []string{"scratch", "impatient"} {
		survivor.Until(podsOf(app), "[Running "+survivor.Name+"]")
	}
	survivor.Run("k3s kubectl get volumeattachments -o jsonpath={..nodeName}", victim.Name)
	survivor.AwaitCondition(healthcode.PodsWaiting, "", health.Failing)

	s.Logf("proof releases only the exclusive pods")
	victim.PowerOff()
	survivor.Run(answer(victim.Name+" is off", "shimctl node off "+victim.Name), "default/ledger", "default/late")
	s.await("the ledger moves", func() string { return problem(s.request(ledgerPort)) })
	survivor.Until(hasOnePod("ledger", survivor))
	survivor.Until(hasOnePod("late", survivor))
	time.Sleep(30 * time.Second) // Kubernetes collects an out-of-service Node's pods every 20 s
	survivor.Run(hasOnePod("files", victim))
	s.requireNoSecondWriter()

	victim.SetCable(true)
	s.PowerOn(victim)
	s.AwaitNodes(victim)
	survivor.Until(hasLimit("ledger", tenYears))
	survivor.Until("shimctl workloads disable")
	survivor.Until(hasLimit("ledger", "300") + " && " + hasLimit("files", "300"))
}

func TestWorkloads_PreviousReleaseMovesAHeldPod(t *testing.T) {
	s := New(t, WithPostgres)
	s.installFrom(s.buildPreviousPackages())
	s.CreateCluster("--k3s --vip " + VIP)
	s.InstallK3s(s.Servers()...)
	s.Node2.awaitForecasts()

	upgraded, old := s.Node1, s.Node2
	Wait(upgraded.Install("kineshim"))
	upgraded.Run("shimctl wait; systemctl restart kineshim")
	s.makePrimary(old)
	old.Run("kineshim --version", "0.7.0")

	old.Run("k3s kubectl cordon " + old.Name)
	old.deployRecreated("till", markedExclusive, scratchVolume)
	old.Run("k3s kubectl uncordon " + old.Name)
	old.Until(hasLimit("till", tenYears))
	old.Run("shimctl workloads --wide | tee /dev/stderr | { ! grep 'has no effect'; }")

	upgraded.PowerOff()
	old.AwaitCondition(healthcode.PodsWaiting, "", health.Failing)
	old.Until(answer(upgraded.Name+" is off", "shimctl node off "+upgraded.Name), "default/till")
	old.Until(hasOnePod("till", old))
}

func (s *Site) requireNoSecondWriter() {
	s.t.Helper()
	if text, err := os.ReadFile(filepath.Join(s.Share(), "volumes/second-writers")); !os.IsNotExist(err) {
		s.t.Errorf("a volume has had a second writer: %s %v", text, err)
	}
}
