package site

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
)

const ledgerPort = 30084

// The test driver has Longhorn's name, so that its volume also stands for one of Longhorn's.
const driverUnit = `[Unit]
Before=k3s.service
[Service]
ExecStart=/lab/bin/csi driver.longhorn.io
[Install]
WantedBy=multi-user.target
`

const ledger = `apiVersion: apiextensions.k8s.io/v1
kind: CustomResourceDefinition
metadata: {name: replicas.longhorn.io}
spec:
  group: longhorn.io
  scope: Namespaced
  names: {kind: Replica, plural: replicas}
  versions:
  - {name: v1beta2, served: true, storage: true,
    schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true}}}
---
apiVersion: storage.k8s.io/v1
kind: CSIDriver
metadata: {name: driver.longhorn.io}
spec: {attachRequired: true}
---
apiVersion: v1
kind: PersistentVolume
metadata: {name: ledger}
spec:
  capacity: {storage: 1Gi}
  accessModes: [ReadWriteOnce]
  claimRef: {namespace: default, name: ledger}
  csi: {driver: driver.longhorn.io, volumeHandle: ledger, volumeAttributes: {numberOfReplicas: "2"}}
---
apiVersion: v1
kind: PersistentVolumeClaim
metadata: {name: ledger}
spec: {accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}, volumeName: ledger}
---
apiVersion: v1
kind: Service
metadata: {name: ledger}
spec: {type: NodePort, selector: {app: ledger}, ports: [{port: 80, nodePort: 30084}]}
---
apiVersion: apps/v1
kind: Deployment
metadata: {name: ledger}
spec:
  strategy: {type: Recreate}
  selector: {matchLabels: {app: ledger}}
  template:
    metadata: {labels: {app: ledger}}
    spec:
      terminationGracePeriodSeconds: 1
      volumes: [{name: data, persistentVolumeClaim: {claimName: ledger}}]
      containers:
      - name: main
        image: ` + ContainerImage + `
        volumeMounts: [{name: data, mountPath: /data}]
        args: [sh, -c, 'echo started >>/data/busybox; exec busybox httpd -f -h /data']
`

// installLedger starts the driver and the ledger, whose volume has a good copy on each server.
func (s *Site) installLedger() {
	for _, h := range s.Servers() {
		h.Write("/etc/systemd/system/csi.service", driverUnit)
		h.Run("systemctl enable --now csi")
	}
	s.Node1.Write("/root/ledger.yaml", ledger)
	s.Node1.Run("k3s kubectl apply -f /root/ledger.yaml")
	s.setCopy(s.Node1, "")
	s.setCopy(s.Node2, "")
}

func (s *Site) setCopy(on *Host, failedAt string) {
	s.Node1.Until(fmt.Sprintf(`echo '{"apiVersion": "longhorn.io/v1beta2", "kind": "Replica", "metadata": {"name": %q},
		"spec": {"volumeName": "ledger", "nodeID": %[1]q, "healthyAt": "2026-01-01T00:00:00Z", "failedAt": %q}}' |
		k3s kubectl apply -f -`, on.Name, failedAt))
}

func TestVolumes_MoveWithOneWriterAndAGoodCopy(t *testing.T) {
	s := newShop(t)
	s.installPlugs()
	s.installLedger()
	holder := func() *Host {
		s.await("the ledger answers", func() string { return problem(s.request(ledgerPort)) })
		if s.Node1.until("k3s kubectl get volumeattachments -o jsonpath={..nodeName}", "node") == "node1" {
			return s.Node1
		}
		return s.Node2
	}

	// The cut-off server keeps its mount until the plug switches it off.
	for range 2 {
		victim := holder()
		s.promote(victim)
		victim.Run("shimctl wait --for healthy && shimctl workloads --wide",
			"data available (Longhorn has a good copy elsewhere)")
		time.Sleep(steady)
		victim.SetCable(false)
		began := time.Now()
		s.other(victim).until("k3s kubectl get node "+victim.Name, "NotReady")
		s.awaitRecovery("a cut cable, with an attached volume", began, 25*time.Second, ledgerPort)
		s.readmit(victim)
	}

	// While the other copy is being rebuilt, the good one must stay on.
	good := holder()
	stale := s.other(good)
	s.setCopy(stale, "2026-01-02T00:00:00Z")
	good.Until("shimctl status", string(healthcode.VolumeDegraded))
	good.Run("shimctl wait && ! shimctl wait --for healthy --timeout 1s && shimctl workloads --wide",
		"has no good copy")
	if out, code := good.Try("shimctl maintenance start"); code != 5 || !strings.Contains(out, "--ignore-volumes") {
		t.Fatal("the only good copy may be switched off")
	}
	good.Run("shimctl maintenance start --ignore-volumes && shimctl maintenance end", "the only good copy")
	time.Sleep(steady)
	commands := s.timesSwitchedOff()
	good.SetCable(false)
	stale.Until("shimctl status --wide || true", "its power is left on")
	if out, _ := stale.Try("echo no | shimctl node off " + good.Name); !strings.Contains(out, "only good copy") ||
		s.timesSwitchedOff() > commands {
		t.Fatal("the only good copy was switched off, or node off doesn't warn of it")
	}
	s.readmit(good)
	s.setCopy(stale, "")
	good.Run("shimctl wait --for healthy")

	// A drain returns only when the volume has detached.
	good.Run("shimctl maintenance start && ! k3s kubectl get volumeattachments | grep " + good.Name)
	if holder() != stale {
		t.Error("the volume has not moved")
	}
	s.requireNoSecondWriter()

	// The driver notices a second writer: here an operator confirms that a running server is off.
	good.Run("shimctl maintenance end")
	s.must(s.Net.Cut(testnet.Around(stale.Name, good.Name, "witness")...))
	s.mu.Lock()
	s.refusals = 100
	s.mu.Unlock()
	good.Until("echo "+stale.Name+" is off | shimctl node off "+stale.Name, "are moving")
	good.Until("cat /lab/share/volumes/second-writers", good.Name)
}
