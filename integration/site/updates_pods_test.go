package site

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

// The pods listen on their hosts' addresses, so a client can tell which of them work.
const replicaPort, cameraPort = 8098, 8099

// replicaVolumeFormat is the local volume of a replica of dns, on a server.
const replicaVolumeFormat = `---
apiVersion: v1
kind: PersistentVolume
metadata: {name: dns-%[1]d}
spec:
  local: {path: /srv/dns}
  accessModes: [ReadWriteOnce]
  capacity: {storage: 1Gi}
  storageClassName: manual
  claimRef: {namespace: default, name: data-dns-%[1]d}
  nodeAffinity:
    required: {nodeSelectorTerms: [{matchExpressions: [{key: kubernetes.io/hostname, operator: In, values: [%[2]s]}]}]}
`

// rebootedApplications has dns, which starts only with /run/flags/driver, and camera, which takes four
// minutes with /run/flags/slow.
const rebootedApplications = `
apiVersion: apps/v1
kind: StatefulSet
metadata: {name: dns}
spec:
  replicas: 2
  podManagementPolicy: Parallel
  selector: {matchLabels: {app: dns}}
  volumeClaimTemplates:
  - metadata: {name: data}
    spec: {storageClassName: manual, accessModes: [ReadWriteOnce], resources: {requests: {storage: 1Gi}}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      volumes: [{name: flags, hostPath: {path: /run/flags, type: DirectoryOrCreate}}]
      containers:
      - name: main
        image: ` + ContainerImage + `
        volumeMounts: [{name: data, mountPath: /data}, {name: flags, mountPath: /flags, readOnly: true}]
        readinessProbe: {tcpSocket: {port: 8098}, periodSeconds: 3, timeoutSeconds: 5}
        args: [sh, -c, 'trap exit TERM; until [ -e /flags/driver ]; do busybox sleep 1; done;
          busybox httpd -f -p 8098 -h /bin & wait']
---
apiVersion: apps/v1
kind: DaemonSet
metadata: {name: camera}
spec:
  selector: {matchLabels: {app: camera}}
  template:
    metadata: {labels: {app: camera}}
    spec:
      hostNetwork: true
      terminationGracePeriodSeconds: 1
      volumes: [{name: flags, hostPath: {path: /run/flags, type: DirectoryOrCreate}}]
      containers:
      - name: main
        image: ` + ContainerImage + `
        volumeMounts: [{name: flags, mountPath: /flags, readOnly: true}]
        readinessProbe: {tcpSocket: {port: 8099}, periodSeconds: 3, timeoutSeconds: 5}
        args: [sh, -c, 'trap exit TERM; if [ -e /flags/slow ]; then busybox sleep 240; fi;
          busybox httpd -f -p 8099 -h /bin & wait']
`

// systemctlOf257 only claims that version. The site's logind lists locks, but they don't bind root.
const systemctlOf257 = `#!/bin/sh
[ "$1" != --version ] || exec echo 'systemd 257 (257.7-1)'
exec /usr/bin/systemctl "$@"
`

func TestUpdates_RebootWaitsForPods(t *testing.T) {
	s, page := &shop{Site: NewFrom(t, K3s)}, ReadPage(t, updatesPage)
	s.receiveAlarms()
	second, first := s.Primary()
	reboot := page.Command("restart --reboot") + " --yes"

	for _, h := range s.Servers() {
		h.Run("mkdir -p /srv/dns /run/flags; touch /run/flags/driver; " + hurryRestarts)
	}
	second.setFlagAtBoot("driver")
	second.Write("/root/apps.yaml", rebootedApplications+
		fmt.Sprintf(replicaVolumeFormat, 0, second.Name)+fmt.Sprintf(replicaVolumeFormat, 1, first.Name))
	second.Run("k3s kubectl apply -f /root/apps.yaml")
	second.Until("k3s kubectl wait pod/dns-0 pod/dns-1 --for=condition=Ready")
	second.Until("k3s kubectl rollout status daemonset/camera --timeout=30s")

	second.Run("shimctl wait --for healthy")
	second.Until(reboot+" --dry-run", "could begin now",
		"wait until StatefulSet default/dns is ready", "wait until DaemonSet default/camera is ready")
	secondBoot := second.Run(bootID)
	requireCamera, requireDNS := s.watchPort(cameraPort), s.watchPort(replicaPort)

	s.Logf("a replica doesn't return, so the run stops")
	const missing = "pod dns-1 of StatefulSet default/dns"
	first.Reboot(detached + reboot + " --wait 3m")
	second.fails(1, page.Command("--follow"), "has stopped", missing)
	s.await("the alarm names the pod, and says how to accept it", func() string {
		m := s.inbox.last(alarm.Health)
		saysAll := contains(m.Text, []string{missing, "--cancel, accepts that"}) == nil
		if saysAll && slices.Contains(m.Codes, healthcode.RestartStopped) {
			return ""
		}
		time.Sleep(retryEvery)
		return "the last one is: " + m.Text
	})
	second.Until(reboot+" --dry-run", "could begin now")
	second.Run(bootID, secondBoot)
	requireDNS()

	s.Logf("a new run accepts the replica, and waits for a lock")
	for _, h := range s.Servers() {
		h.setFlagAtBoot("slow")
	}
	first.Write("/usr/local/bin/systemctl", systemctlOf257)
	first.Run("chmod +x /usr/local/bin/systemctl; " + hurryRestarts)
	first.Run("systemd-run -u lock systemd-inhibit --what=shutdown --who=updater --why=firmware sleep 3600")
	first.Until("systemd-inhibit --list", "updater")
	first.fails(5, reboot+" --dry-run", `"updater"`)

	second.Run(detached + reboot)
	second.Until(`{ shimctl status || true; } | tr -s " \n" " "`, first.Name+` can't begin: "updater"`)
	first.Reboot("rm /usr/local/bin/systemctl; /usr/bin/systemctl stop lock")

	s.Logf("the other server waits for the slow DaemonSet")
	booted := time.Now()
	first.Run(fmt.Sprintf("timeout 480 sh -c 'until curl -sfI localhost:%d/busybox; do sleep 2; done'", cameraPort))
	if took := time.Since(booted); took < 4*time.Minute {
		t.Fatalf("camera has started in %v", took)
	}
	second.Run(bootID, secondBoot)

	second.Reboot("true")
	first.Run(page.Command("--follow"), "has succeeded")
	requireCamera()
	if out := first.Run("k3s kubectl get pod dns-1 --no-headers"); !strings.Contains(out, "0/1") {
		t.Error("dns-1 runs without its driver")
	}
}

// setFlagAtBoot creates a file in /run/flags at each later boot.
func (h *Host) setFlagAtBoot(name string) {
	h.Write("/etc/tmpfiles.d/flag-"+name+".conf", "f! /run/flags/"+name+"\n")
}

// watchPort connects to both servers from outside. The result stops that, and requires that one of
// them has always answered.
func (s *Site) watchPort(port int) (check func()) {
	// maxGap allows for a busy test machine. Two pods that are down at once are so for a whole boot.
	const maxGap = 10 * time.Second

	ctx, stop := context.WithCancel(s.t.Context())
	answers := func(h *Host) bool {
		ctx, cancel := context.WithTimeout(ctx, time.Second)
		defer cancel()
		conn, err := s.Net.Dial(ctx, testnet.Switch, fmt.Sprintf("%s:%d", h.Address, port))
		return err == nil && conn.Close() == nil
	}

	result := make(chan time.Duration, 1)
	go func() {
		var longest time.Duration
		for answered := time.Now(); ctx.Err() == nil; time.Sleep(retryEvery) {
			longest = max(longest, time.Since(answered))
			if slices.ContainsFunc(s.Servers(), answers) {
				answered = time.Now()
			}
		}
		result <- longest
	}()

	return func() {
		s.t.Helper()
		stop()
		longest := <-result
		if s.Logf("port %d has answered at least every %v", port, longest); longest > maxGap {
			s.t.Errorf("the limit is %v", maxGap)
		}
	}
}
