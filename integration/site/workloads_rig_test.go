package site

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/integration/lab/testnet"
)

// The applications' ports on the virtual address: web has two spread replicas, till has one, and db
// is a StatefulSet.
const webPort, tillPort, dbPort = 30081, 30082, 30083

// workloadFormat's pods stop at once on SIGTERM. Each appends its UID to a file that all hosts share.
const workloadFormat = `---
apiVersion: v1
kind: Service
metadata: {name: %[2]s}
spec: {type: NodePort, selector: {app: %[2]s}, ports: [{port: 80, nodePort: %[4]d}]}
---
apiVersion: apps/v1
kind: %[1]s
metadata: {name: %[2]s}
spec:
  replicas: %[3]d
  selector: {matchLabels: {app: %[2]s}}
  template:
    metadata: {labels: {app: %[2]s}, annotations: {kineshim/kind: %[5]s}}
    spec:
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: kubernetes.io/hostname, whenUnsatisfiable: DoNotSchedule, nodeTaintsPolicy: Honor,
        labelSelector: {matchLabels: {app: %[2]s}}}
      volumes: [{name: share, hostPath: {path: /lab/share}}]
      containers:
      - name: main
        image: ` + ContainerImage + `
        env: [{name: ID, valueFrom: {fieldRef: {fieldPath: metadata.uid}}}]
        volumeMounts: [{name: share, mountPath: /share}]
        args: [sh, -c, 'trap exit TERM; busybox httpd -h /bin;
          while echo $ID >>/share/%[2]s.log; do busybox sleep %[6]s & wait $!; done']
`

// shop is a site with k3s, the three applications, and a Tasmota plug for each server.
type shop struct {
	*Site
	inbox inbox
	// ingress means that requests go through Traefik.
	ingress atomic.Bool
	mu      sync.Mutex // guards the fields below
	// switchedOff counts the plugs' commands. The next refusals of them fail, and onOff precedes the next one.
	switchedOff, refusals int
	onOff                 func()
}

func newShop(t *testing.T) *shop { return deployShop(NewFrom(t, K3s)) }

func deployShop(site *Site) *shop {
	s := &shop{Site: site}
	s.Node1.Write("/root/apps.yaml", fmt.Sprintf(workloadFormat, "Deployment", "web", 2, webPort, "stateless", "60")+
		fmt.Sprintf(workloadFormat, "Deployment", "till", 1, tillPort, "stateless", "60")+
		fmt.Sprintf(workloadFormat, "StatefulSet", "db", 1, dbPort, "exclusive", "0.2"))
	s.Node1.Run("k3s kubectl apply -f /root/apps.yaml")
	s.awaitApplications(s.Node1)
	s.watchApplications()
	return s
}

func (s *shop) other(h *Host) *Host {
	if h == s.Node1 {
		return s.Node2
	}
	return s.Node1
}

// installPlugs configures the power switches, through the agent that the package has.
func (s *shop) installPlugs() {
	var ln net.Listener
	s.must(s.Net.In(testnet.Switch, func() (err error) {
		ln, err = net.Listen("tcp", router+":8080")
		return err
	}))
	s.serve(ln, s.servePlug)
	s.configurePlugs(s.Servers()...)
}

func (s *shop) configurePlugs(servers ...*Host) {
	config := "workloads:\n  fence:\n"
	for i, h := range s.Servers() {
		path := "/etc/kineshim/" + h.Name + ".fence"
		config += fmt.Sprintf("    %s: {command: [/usr/share/kineshim/fence_plug], options_file: %s}\n", h.Name, path)
		for _, on := range servers {
			on.Write(path, fmt.Sprintf("type=tasmota\nip=%s\nipport=8080\nplug=%d\n", router, i+1))
		}
	}
	for _, h := range servers {
		h.Write("/root/fence.yaml", config)
		h.Run("cat /root/fence.yaml >>/etc/kineshim/kineshim.yaml && systemctl reload kineshim")
	}
}

func (s *shop) servePlug(w http.ResponseWriter, r *http.Request) {
	relay, off := strings.CutSuffix(strings.TrimPrefix(r.FormValue("cmnd"), "Power"), " Off")
	relay, on := strings.CutSuffix(relay, " On")
	h := map[string]*Host{"1": s.Node1, "2": s.Node2}[relay]
	if on && !h.isOn() {
		s.must(h.switchOn())
	}
	if off {
		s.mu.Lock()
		refuse, onOff := s.refusals > 0, s.onOff
		s.switchedOff, s.refusals, s.onOff = s.switchedOff+1, max(0, s.refusals-1), nil
		s.mu.Unlock()
		if refuse {
			http.Error(w, "busy", http.StatusServiceUnavailable)
			return
		}
		if onOff != nil {
			onOff()
		}
		h.PowerOff()
	}
	fmt.Fprintf(w, `{"POWER%s":%q}`, relay, map[bool]string{true: "ON", false: "OFF"}[h.isOn()])
}

func (s *shop) timesSwitchedOff() int {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.switchedOff
}

func (s *shop) awaitApplications(h *Host) {
	s.t.Helper()
	h.until(`[ "$(k3s kubectl get pods -l 'app in (web,till,db)' --no-headers | awk '{print $2, $3}' | sort | uniq -c |
		xargs)" = "4 1/1 Running" ]`)
	s.await("the applications answer", func() string {
		for _, port := range []int{webPort, webPort, webPort, tillPort, dbPort} {
			if err := s.request(port); err != nil {
				time.Sleep(retryEvery)
				return err.Error()
			}
		}
		return ""
	})
}

// readmit switches a server on if it is off, and waits until it takes pods.
func (s *shop) readmit(h *Host) {
	s.t.Helper()
	if h.SetCable(true); !h.isOn() {
		s.PowerOn(h)
	}
	h.until("shimctl status")
	s.AwaitNodes(h)
	h.until(`[ -z "$(k3s kubectl get nodes -o jsonpath='{..taints}{..annotations.kineshim/lost}')" ]`)
	s.awaitApplications(h)
}

// gather puts till, db and one replica of web on a server.
func (s *shop) gather(h *Host) {
	s.t.Helper()
	other := s.other(h).Name
	h.Run(fmt.Sprintf(`k3s kubectl cordon %[1]s
		k3s kubectl delete pod -l 'app in (till,db)' --field-selector spec.nodeName=%[1]s
		k3s kubectl get pod -o name -l app=web --field-selector spec.nodeName=%[1]s | tail -n +2 |
			xargs -r k3s kubectl delete`, other))
	s.awaitApplications(h)
	h.Run(fmt.Sprintf(`k3s kubectl uncordon %s
		k3s kubectl get pod -o name -l app=web --field-selector spec.nodeName=%s | tail -n +2 | xargs -r k3s kubectl delete`,
		other, h.Name))
	s.awaitApplications(h)
}

// promote makes a server the primary.
func (s *shop) promote(h *Host) {
	s.t.Helper()
	if primary, _ := s.Primary(); primary != h {
		h.Run("shimctl promote " + h.Name + " && shimctl wait")
	}
}

// request uses a new connection, from outside the cluster.
func (s *shop) request(port int) error {
	ctx, cancel := context.WithTimeout(context.Background(), 2*time.Second) // allows for one lost SYN
	defer cancel()
	name := map[int]string{webPort: "web", tillPort: "till", dbPort: "db"}[port]
	if name != "" && s.ingress.Load() {
		port = 80
	}
	r, err := http.NewRequestWithContext(ctx, http.MethodHead, fmt.Sprintf("http://%s:%d/busybox", VIP, port), nil)
	if err != nil {
		return err
	}
	r.Host = name
	response, err := (&http.Transport{
		DisableKeepAlives: true,
		DialContext: func(_ context.Context, _, address string) (net.Conn, error) {
			return s.Net.Dial(ctx, testnet.Switch, address)
		},
	}).RoundTrip(r)
	if err != nil {
		return err
	}
	if err = response.Body.Close(); response.StatusCode != http.StatusOK {
		return errors.New(response.Status)
	}
	return err
}

// traffic is the result of ten requests per second to one application.
type traffic struct {
	sent, failed int
	// lastFailure is when the last failed request was sent, and lastDelayed when the last one that
	// needed a second attempt to connect was answered.
	lastFailure, lastDelayed time.Time
	lastError                error
}

// send sends requests until the result is called.
func (s *shop) send(port int) (result func() traffic) {
	var (
		mu      sync.Mutex // guards all
		all     traffic
		senders sync.WaitGroup
	)
	ctx, stop := context.WithCancel(s.t.Context())
	senders.Go(func() {
		for ; ctx.Err() == nil; time.Sleep(100 * time.Millisecond) {
			senders.Go(func() {
				sent := time.Now()
				err := s.request(port)
				mu.Lock()
				defer mu.Unlock()
				if all.sent++; err == nil && time.Since(sent) > time.Second {
					all.lastDelayed = time.Now()
				} else if err != nil {
					if all.failed++; sent.After(all.lastFailure) {
						all.lastFailure, all.lastError = sent, err
					}
				}
			})
		}
	})
	return func() traffic {
		stop()
		senders.Wait()
		return all
	}
}

// requireOneWriter fails if a pod of db has written after its successor.
func (s *shop) requireOneWriter() {
	s.t.Helper()
	log, err := os.ReadFile(filepath.Join(s.Share(), "db.log"))
	s.must(err)
	ended, last := map[string]bool{}, ""
	for pod := range strings.FieldsSeq(string(log)) {
		if ended[pod] {
			s.t.Fatalf("db has run twice: pod %s wrote after pod %s", pod, last)
		}
		ended[last], last = pod != last, pod
	}
	if len(ended) < 2 {
		s.t.Fatal("db has never written")
	}
	s.Logf("db has had %d pods, one after the other", len(ended)-1)
}

// awaitRecovery waits until the applications answer, and fails if that took longer than the limit.
func (s *shop) awaitRecovery(fault string, at time.Time, limit time.Duration, ports ...int) {
	s.t.Helper()
	for _, port := range ports {
		s.await("an application answers after "+fault, func() string { return problem(s.request(port)) })
	}
	took := time.Since(at)
	if s.Logf("%s: the applications answer after %.1f s", fault, took.Seconds()); took > limit {
		s.t.Errorf("the limit is %v", limit)
	}
}

// killWhenLogged kills kineshim as soon as it logs a text. The result waits for that.
func (h *Host) killWhenLogged(text string) (result func() string) {
	return h.Start(fmt.Sprintf(`pid=$(systemctl show --value -p MainPID kineshim)
		grep -m1 %q < <(timeout 90 journalctl -f -n all _PID=$pid --since "$(date '+%%F %%T')" 2>&1); kill -KILL $pid`, text))
}

func (h *Host) events() string {
	return h.until("k3s kubectl get events -A --field-selector source=kineshim", "Registered")
}
