package site

import (
	"fmt"
	"testing"
	"time"
)

// waitingSessions opens 16 sessions to $URI: half are idle in LISTEN, and half within a query. They
// send nothing until libpq's first keep-alive, after two hours.
const waitingSessions = `PATH=/usr/lib/postgresql/15/bin:/usr/bin
for i in 1 2 3 4 5 6 7 8; do
	sleep 3600 | psql -X "$URI" -c 'LISTEN jobs' -f - &
	psql -X "$URI" -c 'SELECT pg_sleep(3600)' &
done
wait
`

// waitingPod runs that script with its host's psql.
const waitingPod = `apiVersion: v1
kind: Pod
metadata: {name: worker}
spec:
  nodeName: node2
  restartPolicy: Never
  volumes: [{name: usr, hostPath: {path: /usr}}]
  containers:
  - name: worker
    image: ` + ContainerImage + `
    command: [/usr/bin/bash, /usr/local/sessions.sh]
    env: [{name: URI, valueFrom: {secretKeyRef: {name: jobs-db, key: uri}}}]
    volumeMounts:
    - {name: usr, mountPath: /usr, readOnly: true}
    - {name: usr, mountPath: /lib, subPath: lib, readOnly: true}
    - {name: usr, mountPath: /lib64, subPath: lib64, readOnly: true}
`

// masqueradePods is flannel's rule, which the stand-in for k3s lacks.
const masqueradePods = "iptables -w -t nat -A POSTROUTING -s 10.42.0.0/16 ! -d 10.42.0.0/16 " +
	"-j MASQUERADE --random-fully"

const createWorkerNamespace = `ip netns add worker
ip link add cni0 up type veth peer name eth0 netns worker
ip addr add 10.42.9.1/24 dev cni0
sysctl -w net.ipv4.ip_forward=1
nsenter --net=/run/netns/worker sh -ec \
	'ip addr add 10.42.9.2/24 dev eth0; ip link set eth0 up; ip route add default via 10.42.9.1'`

func TestDatabases_FailoverEndsWaitingSessions(t *testing.T) {
	const (
		resetWithin = 30 * time.Second // including the failover
		inWorker    = "nsenter --net --target $(pgrep -o -x psql) "
	)
	connections := func(filter string, want int) string {
		return fmt.Sprintf("n=$(ss -Htn state established %s | wc -l); echo $n; test $n = %d", filter, want)
	}

	s := NewFrom(t, K3s)
	s.PowerOn(s.Spare)
	s.Node1.Run("shimctl database create jobs --connections 40 --secret default/jobs-db")
	uri := s.Node1.until("k3s kubectl get secret jobs-db -o jsonpath={.data.uri} | base64 -d")
	s.makePrimary(s.Node1)

	clients := []*Host{s.Node2, s.Spare}
	for _, h := range clients {
		h.Write("/usr/local/sessions.sh", waitingSessions)
		h.Run(masqueradePods)
	}
	s.Node2.Write("/root/worker.yaml", waitingPod)
	s.Node2.Until("k3s kubectl apply -f /root/worker.yaml")
	s.Spare.Run(createWorkerNamespace)
	s.Spare.Run("systemd-run -E URI='" + uri + "' nsenter --net=/run/netns/worker bash /usr/local/sessions.sh")

	psql := "psql -XAt '" + uri + "' -c "
	s.Node1.Until(psql+`"SELECT count(*) FILTER (WHERE state = 'idle' AND query = 'LISTEN jobs'),
		count(*) FILTER (WHERE wait_event = 'PgSleep') FROM pg_stat_activity"`, "16|16")
	for _, h := range clients {
		s.Node1.Run(connections("src "+VIP+":5432 dst "+h.Address, 16)) // so they are masqueraded
		h.Run(inWorker + "sh -c '" + connections("dst "+VIP, 16) + "'")
	}

	s.Node2.RequireArmed()
	s.Node1.PowerOff()
	began := time.Now()
	for _, h := range clients {
		h.Until(inWorker + "sh -c '" + connections("dst "+VIP, 0) + "'")
	}
	if took := time.Since(began); took > resetWithin {
		t.Errorf("the sessions were reset after %v; the limit is %v", took, resetWithin)
	}

	for _, h := range clients {
		h.Until(inWorker + psql + "'NOTIFY jobs'")
	}
}
