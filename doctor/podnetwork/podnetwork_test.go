package podnetwork

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"golang.org/x/net/dns/dnsmessage"
	core "k8s.io/api/core/v1"
	meta "k8s.io/apimachinery/pkg/apis/meta/v1"

	"kineshim/doctor/doctortest"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

const (
	ownPod, otherPod = "127.0.42.1", "127.0.42.2"
	// never is more queries than a pod gets.
	never = 100
)

// site is a healthy cluster on loopback addresses, as node1 sees it.
type site struct {
	// variables are in k3s's environment file.
	variables string

	config, domain string
	own, other     core.Node
	pods           []core.Pod
	policies       []struct{}
	// ignores is how many queries each pod ignores before it replies. A pod without an entry has a
	// closed port.
	ignores map[string]int

	otherIsDown, kubeletIsDown, apiIsDown bool
	// podsVanish removes the pods after they have been listed once.
	podsVanish bool
}

func newSite() *site {
	return &site{
		own: server("node1", "127.0.0.1"), other: server("node2", "127.0.0.2"),
		pods:    []core.Pod{pod("node1", ownPod), pod("node2", otherPod)},
		ignores: map[string]int{ownPod: 0, otherPod: 0},
	}
}

func server(name, address string) (n core.Node) {
	n.Name = name
	n.Annotations = map[string]string{
		"flannel.alpha.coreos.com/backend-type": "vxlan", "flannel.alpha.coreos.com/public-ip": address,
	}
	n.Status.Addresses = []core.NodeAddress{{Type: "Hostname", Address: name}, {Type: "InternalIP", Address: address}}
	n.Status.Conditions = []core.NodeCondition{{Type: "Ready", Status: "True"}}
	return n
}

func pod(node, address string) (p core.Pod) {
	p.Spec.NodeName = node
	p.Status.PodIPs = []core.PodIP{{IP: address}}
	p.Status.Conditions = []core.PodCondition{{Type: "Ready", Status: "True"}}
	return p
}

func (s *site) annotate(key, own, other string) {
	s.own.Annotations["flannel.alpha.coreos.com/"+key] = own
	s.other.Annotations["flannel.alpha.coreos.com/"+key] = other
}

// addIPv6 gives the other server's pod a second address, at which it doesn't reply.
func (s *site) addIPv6() {
	s.annotate("public-ipv6", "fd00::1", "fd00::2")
	s.pods[1].Status.PodIPs = append(s.pods[1].Status.PodIPs, core.PodIP{IP: "::1"})
}

func (s *site) check(t *testing.T) health.Report {
	kubelet, err := net.Listen("tcp", "127.0.0.2:0")
	if err != nil {
		t.Fatal(err)
	}
	defer kubelet.Close()
	s.other.Status.DaemonEndpoints.KubeletEndpoint.Port = int32(kubelet.Addr().(*net.TCPAddr).Port)
	if s.kubeletIsDown {
		kubelet.Close()
	}

	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		k3sconfig.DefaultFile: "node-name: node1\n" + s.config, k3sconfig.VariablesFile: s.variables,
		k3stest.ServerDir + "/cred/admin.kubeconfig": fmt.Sprintf("current-context: c\n"+
			"contexts: [{name: c, context: {cluster: c}}]\nclusters: [{name: c, cluster: {server: %q}}]\n",
			s.serveAPI(t)),
	})

	c := &checker{otherIsUp: !s.otherIsDown, tryTimeout: 300 * time.Millisecond}
	for address, ignores := range s.ignores {
		c.dnsPort = s.serveDNS(t, netip.AddrPortFrom(netip.MustParseAddr(address), c.dnsPort), ignores)
	}
	return c.run(t.Context(), root)
}

func (s *site) serveAPI(t *testing.T) (url string) {
	var listed atomic.Bool
	api := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var items any
		switch r.URL.Path + "?" + r.URL.Query().Get("labelSelector") {
		case "/api/v1/nodes?node-role.kubernetes.io/control-plane":
			items = []core.Node{s.own, s.other}
		case "/apis/networking.k8s.io/v1/namespaces/kube-system/networkpolicies?":
			items = s.policies
		case "/api/v1/namespaces/kube-system/pods?k8s-app=kube-dns":
			if !listed.Swap(true) || !s.podsVanish {
				items = s.pods
			}
		default:
			t.Errorf("unexpected request for %s", r.URL)
		}

		w.Header().Set("Content-Type", "application/json")
		if s.apiIsDown {
			w.WriteHeader(http.StatusServiceUnavailable)
		}
		if err := json.NewEncoder(w).Encode(map[string]any{"items": items}); err != nil {
			t.Error(err)
		}
	}))
	t.Cleanup(api.Close)
	return api.URL
}

// serveDNS replies with an error code. Like a CoreDNS without internet, it is silent about other
// domains.
func (s *site) serveDNS(t *testing.T, at netip.AddrPort, ignores int) (port uint16) {
	conn, err := net.ListenUDP("udp", net.UDPAddrFromAddrPort(at))
	if err != nil {
		t.Fatal(err)
	}
	var serving sync.WaitGroup
	t.Cleanup(func() {
		conn.Close()
		serving.Wait()
	})

	known := "kubernetes.default.svc." + cmp.Or(s.domain, "cluster.local") + "."
	serving.Go(func() {
		for packet := make([]byte, 512); ; ignores-- {
			size, from, err := conn.ReadFromUDP(packet)
			if err != nil {
				return
			}
			var m dnsmessage.Message
			if m.Unpack(packet[:size]) != nil || m.Questions[0].Name.String() != known || ignores > 0 {
				continue
			}

			m.Response, m.RCode = true, dnsmessage.RCodeServerFailure
			reply, _ := m.Pack()
			_, _ = conn.WriteToUDP(reply, from)
		}
	})
	return uint16(conn.LocalAddr().(*net.UDPAddr).Port)
}

type testCase struct {
	change func(*site)
	want   []string
}

func runCases(t *testing.T, otherIgnores int, cases map[string]testCase) {
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := newSite()
			s.ignores[otherPod] = otherIgnores
			tc.change(s)

			found := s.check(t)
			doctortest.Expect(t, found, tc.want...)
			for _, f := range found {
				if healthcode.Lookup(f.Code).Unit != "" {
					t.Errorf("%q has the health code %s", f.Summary, f.Code)
				}
			}
		})
	}
}

func TestCheck_PassesOnAnyReply(t *testing.T) {
	pass := []string{"ok CoreDNS on node2 replies over IPv4"}
	runCases(t, 0, map[string]testCase{
		"healthy":          {func(*site) {}, pass},
		"the third try":    {func(s *site) { s.ignores[otherPod] = 2 }, pass},
		"one of two pods":  {func(s *site) { s.pods[0] = pod("node2", "127.0.42.3") }, pass},
		"only there":       {func(s *site) { s.ignores[ownPod] = never }, pass},
		"another domain":   {func(s *site) { s.config, s.domain = "cluster-domain: shop.lan", "shop.lan" }, pass},
		"an absolute name": {func(s *site) { s.config, s.domain = "cluster-domain: shop.lan.", "shop.lan" }, pass},
	})
}

func TestCheck_SaysWhyItSkips(t *testing.T) {
	skips := func(why string) []string { return []string{"skip NOT TESTED: " + why} }
	noFlannel, noPod := skips("flannel doesn't run"), skips("node2 has no ready CoreDNS pod")

	runCases(t, never, map[string]testCase{
		"another CNI":        {func(s *site) { s.own.Annotations, s.other.Annotations = nil, nil }, noFlannel},
		"flannel is removed": {func(s *site) { s.config = "flannel-backend: none" }, skips("k3s doesn't use flannel")},
		"not yet there":      {func(s *site) { s.other.Annotations = nil }, noFlannel},
		"no Node yet":        {func(s *site) { s.own.Name = "former" }, skips("Kubernetes has no server Node")},
		"a NetworkPolicy":    {func(s *site) { s.policies = []struct{}{{}} }, skips("a NetworkPolicy")},
		"no CoreDNS":         {func(s *site) { s.pods = nil }, noPod},
		"a single replica":   {func(s *site) { s.pods = s.pods[:1] }, []string{"skip doctor on node2 can test it"}},
		"a pod on an agent":  {func(s *site) { s.pods[1].Spec.NodeName = "agent" }, noPod},
		"an unready pod":     {func(s *site) { s.pods[1].Status.Conditions[0].Status = "False" }, noPod},
		"a deleted pod":      {func(s *site) { s.pods[1].DeletionTimestamp = new(meta.Now()) }, noPod},
		"the host's network": {func(s *site) { s.pods[1].Spec.HostNetwork = true }, noPod},
		"an unready Node":    {func(s *site) { s.other.Status.Conditions[0].Status = "Unknown" }, skips("no other")},
	})
	doctortest.Expect(t, Check(t.Context(), t.TempDir(), true))
}

func TestCheck_DoesNotBlameFlannelForOtherFaults(t *testing.T) {
	runCases(t, never, map[string]testCase{
		"the server is down": {func(s *site) { s.otherIsDown = true }, []string{"warn may be down // again"}},
		"it has just booted": {func(s *site) { s.kubeletIsDown = true }, []string{"warn may be down // again"}},
		"the pod has left":   {func(s *site) { s.podsVanish = true }, []string{"warn just changed // again"}},
		"no API":             {func(s *site) { s.apiIsDown = true }, []string{"warn can't check // status k3s"}},
		"no pod replies": {func(s *site) { s.ignores[ownPod] = never },
			[]string{"warn neither does the one on this server // admit 10.42.0.0/16"}},
	})
}

func TestCheck_NamesPortAndInterface(t *testing.T) {
	vxlan := []string{"FAIL vxlan, on UDP port 8472, from lo (127.0.0.1) to 127.0.0.2 // " +
		"open UDP port 8472 between 127.0.0.1 and 127.0.0.2"}
	runCases(t, never, map[string]testCase{
		"dropped":          {func(*site) {}, vxlan},
		"rejected":         {func(s *site) { delete(s.ignores, otherPod) }, vxlan},
		"three lost tries": {func(s *site) { s.ignores[otherPod] = 3 }, vxlan},
		"no pod here":      {func(s *site) { s.pods = s.pods[1:] }, vxlan},
		"WireGuard": {func(s *site) { s.annotate("backend-type", "wireguard", "wireguard"); s.addIPv6() },
			[]string{"FAIL UDP port 51820, from lo // 51820",
				"FAIL UDP port 51821 // 51821 between fd00::1 and fd00::2"}},
		"only IPv6 fails": {func(s *site) { s.ignores[otherPod] = 0; s.addIPv6() },
			[]string{"ok over IPv4", "FAIL doesn't reply at ::1 // 8472 between fd00::1 and fd00::2"}},
		"host-gw": {func(s *site) { s.annotate("backend-type", "host-gw", "host-gw") },
			[]string{"FAIL host-gw, without a port of its own, from lo // forward 10.42.0.0/16; host-gw also needs"}},
		"flannel-conf": {func(s *site) { s.config = "flannel-conf: /etc/flannel.json" },
			[]string{"FAIL 8472 unless flannel-conf changes it"}},
		"another port": {func(s *site) { s.variables = "K3S_FLANNEL_VXLAN_PORT=4789" },
			[]string{"FAIL on UDP port 4789 // open UDP port 4789"}},
		"an uplink here": {func(s *site) { s.annotate("public-ip", "203.0.113.1", "127.0.0.2") },
			[]string{"FAIL (203.0.113.1) // `flannel-iface: lo`"}},
		"an uplink there": {func(s *site) { s.annotate("public-ip", "127.0.0.1", "203.0.113.2") },
			[]string{"FAIL to 203.0.113.2 // on node2, set flannel-iface to the interface that has 127.0.0.2"}},
	})
}

func TestCheck_ExternalAddressesAreNoMistake(t *testing.T) {
	s := newSite()
	s.config, s.ignores[otherPod] = "flannel-external-ip: true", never
	s.annotate("public-ip", "203.0.113.1", "203.0.113.2")

	found := s.check(t)
	doctortest.Expect(t, found, "FAIL from the default route's interface // open UDP port 8472")
	if len(found) == 1 && len(found[0].Remedy) != 2 {
		t.Errorf("the remedy is %q; want only the firewall and the manual", found[0].Remedy)
	}
}
