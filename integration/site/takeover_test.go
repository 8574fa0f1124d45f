package site

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/alarm"
)

// brokenNeed is one way in which a takeover would leave applications down.
type brokenNeed struct {
	code health.Code
	// on is the host that fault runs on, and the condition's subject; nil: node2.
	on    *Host
	fault string
	// remedy must match the condition's advice. If it has a group, that is a command, and is run. fix does what
	// the advice describes in words.
	remedy, fix string
}

const extraK3sConfig = "/etc/rancher/k3s/config.yaml.d/zz.yaml"

// oneNodeDNS has two replicas on node1, and spreads them in its next rollout.
const oneNodeDNS = `k3s kubectl label node node1 zone=1
k3s kubectl -n kube-system apply -f - <<EOF
apiVersion: apps/v1
kind: Deployment
metadata: {name: coredns}
spec:
  replicas: 2
  selector: {matchLabels: {app: dns}}
  template:
    metadata: {labels: {app: dns}}
    spec:
      terminationGracePeriodSeconds: 0
      topologySpreadConstraints:
      - {maxSkew: 1, topologyKey: zone, whenUnsatisfiable: DoNotSchedule, matchLabelKeys: [pod-template-hash],
        labelSelector: {matchLabels: {app: dns}}}
      containers: [{name: main, image: "` + ContainerImage + `", args: [sleep, 1d]}]
EOF
k3s kubectl -n kube-system rollout status deployment/coredns
k3s kubectl label node node2 zone=2`

func ageCertificate(daysLeft int) string {
	return fmt.Sprintf(`cd /var/lib/rancher/k3s/server/tls
		openssl req -new -key client-scheduler.key -subj /CN=system:kube-scheduler |
			openssl x509 -req -CA client-ca.crt -CAkey client-ca.key -days %d -out client-scheduler.crt`, daysLeft)
}

func (s *shop) brokenNeeds() []brokenNeed {
	firewall := func(code health.Code, rule, remedy string) brokenNeed {
		return brokenNeed{code: code, fault: "iptables -w -I INPUT " + rule, remedy: remedy,
			fix: "iptables -w -D INPUT " + rule}
	}
	detour := func(on, to *Host) brokenNeed {
		return brokenNeed{code: healthcode.RouteThroughMember, on: on, remedy: "a direct route to " + to.Name,
			fault: "sysctl -w net.ipv4.conf.{all,eth0}.accept_redirects=0; " +
				"ip route add " + to.Address + " via " + s.Node1.Address,
			fix: "ip route del " + to.Address}
	}
	const setAPI = `echo 'apiserver: {listen: ":7443", servers: ["%s:6443", "%s:%d"]}' | shimctl config set`
	return []brokenNeed{
		{code: healthcode.NodeUnschedulable, fault: "k3s kubectl cordon node2", remedy: `(sudo k3s kubectl uncordon node2)`},
		{code: healthcode.APIServerUnreachable, fault: fmt.Sprintf(setAPI, s.Node1.Address, s.Node2.Address, 6450),
			remedy: "apiserver.servers", fix: fmt.Sprintf(setAPI, s.Node1.Address, s.Node2.Address, 6443)},
		firewall(healthcode.PortBlocked, "-p tcp --dport 7443 -j DROP", "open TCP port 7443"),
		firewall(healthcode.PortBlocked, "-p tcp --dport 2379 -i eth0 -j REJECT", "open TCP port 2379"),
		detour(s.Node2, s.Witness),
		detour(s.Witness, s.Node2),
		{code: healthcode.PowerSwitchTrouble, fault: "sed -i s/=8080/=8089/ /etc/kineshim/node1.fence",
			remedy: "workloads.fence.node1", fix: "sed -i s/=8089/=8080/ /etc/kineshim/node1.fence"},
		{code: healthcode.AddonsNotSpread, fault: oneNodeDNS, remedy: `run (kubectl .*)`},
		{code: healthcode.K3sOptionsDiffer, fault: "echo 'cluster-domain: shop.example' >" + extraK3sConfig,
			remedy: "the same options", fix: "rm " + extraK3sConfig},
		{code: healthcode.K3sCannotStart, fault: "echo 'broken: [' >" + extraK3sConfig,
			remedy: "fix that file", fix: "rm " + extraK3sConfig},
		{code: healthcode.UnitDisabled, fault: "systemctl disable kineshim", remedy: `(systemctl enable .*)`},
		{code: healthcode.UnitDisabled, fault: "systemctl disable k3s", remedy: `(systemctl enable .*)`},
		{code: healthcode.RenewalDue, fault: ageCertificate(30),
			remedy: "sudo shimctl maintenance restart --k3s", fix: "sudo shimctl maintenance restart --k3s --yes"},
		{code: healthcode.K3sCertificateExpired, fault: ageCertificate(0), remedy: `(sudo systemctl restart k3s)`},
		{code: healthcode.NodeNotReady, fault: "systemctl stop k3s", remedy: "check k3s on node2",
			fix: "systemctl start k3s"},
	}
}

func TestHealthy_EachNeedOfATakeover(t *testing.T) {
	s := newShop(t)
	s.installPlugs()
	s.gather(s.Node1)
	s.promote(s.Node1)
	s.Node1.Run("iptables -w -I FORWARD -i eth0 -o eth0 -j ACCEPT") // for the detours
	s.awaitHealthy()
	for _, need := range s.brokenNeeds() {
		s.breakAndFix(need)
		s.awaitHealthy()
	}

	// The key is created on one disk. Sharing it takes a remedy on each server.
	const encrypt = "echo 'secrets-encryption: true' >" + extraK3sConfig + " && systemctl restart k3s"
	s.breakAndFix(brokenNeed{code: healthcode.SecretsKeyUnshared, fault: encrypt, remedy: `(sudo shimctl k3s repair)`})
	s.breakAndFix(brokenNeed{code: healthcode.SecretsKeyUnshared, on: s.Node1, fault: "true",
		remedy: "add secrets-encryption: true", fix: encrypt})
	s.awaitHealthy()

	s.Node1.PowerOff()
	s.awaitRecovery("a power cut of a healthy cluster", time.Now(), 2*time.Minute, webPort, tillPort, dbPort)
	s.requireOneWriter()
}

// recheck saves the wait for the timer.
func (s *shop) recheck() {
	for _, h := range s.Servers() {
		h.until("systemctl restart --no-block kineshim-checks")
	}
}

func (s *shop) awaitHealthy() {
	s.t.Helper()
	s.recheck()
	s.Node1.Run("shimctl wait --for healthy --timeout 4m")
}

func (s *shop) breakAndFix(need brokenNeed) {
	s.t.Helper()
	h := cmp.Or(need.on, s.Node2)
	h.Run(need.fault)
	advice := s.awaitCondition(need.code, h, health.Failing)
	if healthcode.Lookup(need.code).Impact == health.Notice {
		s.Node1.Run("shimctl wait --for healthy")
		s.await("the notice causes an alarm", func() string {
			time.Sleep(retryEvery)
			if m := s.inbox.last(alarm.Kind(healthcode.Lookup(need.code).Alarm)); !slices.Contains(m.Codes, need.code) {
				return "the last one is: " + m.Text
			}
			return ""
		})
	} else {
		s.Node1.Run("shimctl wait --timeout 1m && ! shimctl wait --for healthy --timeout 1s")
	}
	switch match := regexp.MustCompile(need.remedy).FindStringSubmatch(advice); len(match) {
	case 0:
		s.t.Fatalf("the advice for %s lacks %q: %s", need.code, need.remedy, advice)
	case 1:
		h.Run(need.fix)
	default:
		h.Type("yes", match[1])
	}
	s.awaitCondition(need.code, h, health.OK)
}

// awaitCondition waits until node1 reports a status, and returns the advice.
func (s *shop) awaitCondition(code health.Code, subject *Host, want health.Status) (advice string) {
	s.t.Helper()
	s.recheck()
	time.Sleep(retryEvery) // for the checks to run
	return strings.Join(s.Node1.AwaitCondition(code, subject.Name, want).Remedy, "\n")
}

func TestHealthy_QuietThroughARebootOfEachMember(t *testing.T) {
	s := newShop(t)
	s.Node1.Run("shimctl wait --for healthy")
	for _, h := range []*Host{s.Witness, s.Node2, s.Node1} {
		h.Reboot("reboot")
		watcher := s.other(h)
		watcher.Run("shimctl wait --for healthy --timeout 5m")
		watcher.Run("k3s kubectl wait --for=condition=Ready nodes --all --timeout 0")
		watcher.Run("shimctl status --check && ! shimctl status | grep -E '^(note|  code):'")
	}
	s.awaitCondition(healthcode.RenewalDue, s.Node2, health.OK) // so the timer is installed
	s.inbox.mu.Lock()
	defer s.inbox.mu.Unlock()
	for _, m := range s.inbox.all {
		t.Errorf("an alarm: %s", m.Text)
	}
}
