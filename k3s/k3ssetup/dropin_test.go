package k3ssetup

import (
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
)

const withVIP = config.RefusePlainText + "vips: [{address: 192.168.1.50}]\nvip_etcd: {port: 2379}\n" +
	"apiserver: {listen: ':7443'}\n"

// nodeAt returns the configuration of a node whose member address is host.
func nodeAt(t *testing.T, host, more string) config.Node {
	t.Helper()
	cfg, err := config.ParseNode("test", []byte("node: node1\ndata_dir: /var/lib/kineshim\n"+more))
	if err != nil {
		t.Fatal(err)
	}
	cfg.Members = map[string]config.Member{"node1": {Peer: host + ":2383"}}
	return cfg
}

func inspect(t *testing.T, root string) k3sconfig.Server {
	t.Helper()
	k, err := k3sconfig.Inspect(root)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

func TestDropIn_IsWhatK3sReads(t *testing.T) {
	root := t.TempDir()
	tokens := k3sconfig.Tokens{Server: "0123", Agent: "a: b # 'c'"}
	d, err := NewDropIn(nodeAt(t, "192.168.1.10", withVIP), inspect(t, root), tokens)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []bool{true, false} {
		if changed, err := d.Write(inspect(t, root)); err != nil || changed != want {
			t.Fatalf("changed = %v, %v; want %v", changed, err, want)
		}
	}
	k := inspect(t, root)
	if k.Configured != tokens || k.Endpoint != "https://127.0.0.1:2379,https://192.168.1.50:2379" || !k.UsesKineshim() {
		t.Errorf("got %+v", k)
	}
	if text := string(d.Render()); !strings.Contains(text, "tls-san+:\n  - 192.168.1.50\n") ||
		!strings.Contains(text, `token: "0123"`) { // unquoted, k3s would read an octal number
		t.Errorf("got\n%s", text)
	}
	if info, err := os.Stat(filepath.Join(root, k3sconfig.DefaultDropIn)); err != nil || info.Mode() != 0o600 {
		t.Errorf("got %v, %v", info, err)
	}
	later := filepath.Join(filepath.Dir(k.DropIn), "local.yaml")
	for content, want := range map[string]string{
		"disable: traefik": "", "datastore-endpoint: mysql://": later, "token: other": "other tokens",
		"datastore-cafile: /ca": "other datastore certificates",
	} {
		if err := os.WriteFile(later, []byte(content), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := d.CheckEffective(root); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", content, err, want)
		}
	}
}

func TestNewDropIn_RefusesPlainText(t *testing.T) {
	_, err := NewDropIn(nodeAt(t, "192.168.1.10", config.AcceptPlainText), k3sconfig.Server{}, NewTokens())
	if !errors.Is(err, ErrOwnCertificates) {
		t.Errorf("got %v", err)
	}
}

func static(link, prefix string) subnets.Address {
	return subnets.Address{Prefix: netip.MustParsePrefix(prefix), Interface: link}
}

func TestNodeIP_Choice(t *testing.T) {
	var addresses subnets.Addresses
	for _, a := range []string{"eth0 fd00::50/64", "eth0 192.168.1.50/32", "eth0 192.168.1.10/24", "eth0 fd00::10/64",
		"eth1 10.0.0.1/30", "wg0 10.9.0.1/24", "eth2 192.168.1.110/24"} {
		link, prefix, _ := strings.Cut(a, " ")
		addresses = append(addresses, static(link, prefix))
	}
	const twoVIPs = "vips: [{address: 192.168.1.50}, {address: 'fd00::50'}]\n"
	type k3s = k3sconfig.Server
	for name, c := range map[string]struct {
		host, more string
		k          k3s
		want       string
	}{
		"the member's address":     {"10.0.0.1", "", k3s{}, "10.0.0.1"},
		"the VIP's subnet first":   {"10.0.0.1", withVIP, k3s{}, "192.168.1.10"},
		"two in the VIP's subnet":  {"192.168.1.110", withVIP, k3s{}, "192.168.1.110"},
		"a name":                   {"node1.lan", "", k3s{}, ""},
		"the operator's own":       {"10.0.0.1", withVIP, k3s{NodeIP: "10.9.0.1"}, ""},
		"flannel-iface":            {"10.0.0.1", withVIP, k3s{FlannelInterface: "wg0"}, "10.9.0.1"},
		"a running k3s":            {"10.0.0.1", withVIP, k3s{HasData: true}, ""},
		"the same, IPv6 VIP":       {"10.0.0.1", twoVIPs, k3s{HasData: true}, "192.168.1.10"},
		"the earlier choice stays": {"10.0.0.1", withVIP, k3s{HasData: true, DropInNodeIP: "10.0.0.1"}, "10.0.0.1"},
		"dual stack": {"10.0.0.1", twoVIPs, k3s{ClusterCIDR: "10.42.0.0/16,fd42::/56"},
			"192.168.1.10,fd00::10"},
	} {
		if got := nodeIP(nodeAt(t, c.host, c.more), c.k, addresses); got != c.want {
			t.Errorf("%s: got %q, want %q", name, got, c.want)
		}
	}
}

func TestKubeconfig_ChangesOnlyTheServer(t *testing.T) {
	const original = `apiVersion: v1
clusters:
  - cluster:
      certificate-authority-data: Q0E=
      server: https://127.0.0.1:6443
    name: default
users:
  - name: default
    user:
      client-key-data: S0VZ
`
	url, highlyAvailable := APIURL(nodeAt(t, "192.168.1.10", withVIP), k3sconfig.Server{})
	got, err := Kubeconfig([]byte(original), url)
	if want := strings.Replace(original, "127.0.0.1:6443", "192.168.1.50:7443", 1); string(got) != want ||
		err != nil || !highlyAvailable {
		t.Errorf("got %v\n%s", err, got)
	}
	for _, bad := range []string{"", "a: [", "clusters: []", "clusters: [{name: x}]"} {
		if _, err := Kubeconfig([]byte(bad), url); err == nil {
			t.Errorf("%q was accepted", bad)
		}
	}
}

func TestRequireNodeIP_OnlyIfFlannelSharesTheInterface(t *testing.T) {
	addresses := subnets.Addresses{static("eth0", "192.168.1.10/24"), static("wg0", "10.9.0.1/24")}
	for link, want := range map[string]string{"eth0": "node-ip: 192.168.1.10", "wg0": "<nil>"} {
		k := k3sconfig.Server{HasData: true, FlannelInterface: link}
		if got := fmt.Sprint(requireNodeIP(nodeAt(t, "10.9.0.1", withVIP), k, addresses)); !strings.HasSuffix(got, want) {
			t.Errorf("%s: %s", link, got)
		}
	}
}

func TestElectionArgs_OnlyForANewK3s(t *testing.T) {
	const flag, ours = "kube-scheduler-arg", "leader-elect-retry-period=1s"
	for name, c := range map[string]struct {
		hasData bool
		args    []string
		want    bool
	}{
		"new": {false, nil, true}, "existing": {true, []string{"v=2"}, false},
		"configured before":     {true, []string{ours}, true},
		"the operator's choice": {false, []string{"--leader-elect-retry-period=5s", ours}, false},
	} {
		k := k3sconfig.Server{HasData: c.hasData, FileFlags: k3sconfig.Flags{flag: c.args}}
		if got := electionArgs(k, flag); (got != nil) != c.want {
			t.Errorf("%s: %v", name, got)
		}
	}
}
