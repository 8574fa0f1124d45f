package kubecheck

import (
	"os"
	"path/filepath"
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
)

func TestNodeIP_RequiredWithIPv6VIP(t *testing.T) {
	const six, four = "vips: [{address: \"fd77::50\"}]", "vips: [{address: 192.168.1.50}]"
	k3s := func(args string) probe.Unit {
		return probe.Unit{"LoadState": "loaded",
			"ExecStart": "{ path=/usr/local/bin/k3s ; argv[]=/usr/local/bin/k3s server " + args + " ; ignore_errors=no }"}
	}
	for name, tc := range map[string]struct {
		vip, file, content string
		k3s                probe.Unit
		want               []string
	}{
		"IPv4 only": {vip: four, k3s: k3s("")},
		"a hook moves it": {vip: "vips: [{address: \"fd77::50\", hook: [/bin/move], hook_only: true}]",
			k3s: k3s("")},
		"no k3s yet": {vip: six,
			want: []string{"ok fd77::50 is an IPv6 address: when you install k3s here, use --node-ip"}},
		"it does not": {vip: six, k3s: k3s("--node-name a"),
			want: []string{"warn k3s has no --node-ip // node-ip: "}},
		"by its command line": {vip: six, k3s: k3s("--node-ip 10.0.0.1"), want: []string{"ok k3s has --node-ip"}},
		"by its configuration": {vip: six, k3s: k3s(""), file: "config.yaml",
			content: "token: x\nnode-ip: 10.0.0.1\n", want: []string{"ok k3s has --node-ip"}},
		"by a part of it": {vip: six, k3s: k3s(""), file: "config.yaml.d/ip.yaml",
			content: "node-ip: [10.0.0.1]\n", want: []string{"ok k3s has --node-ip"}},
		"by a comment, not at all": {vip: six, k3s: k3s(""), file: "config.yaml", content: "# node-ip: 10.0.0.1\n",
			want: []string{"warn k3s has no --node-ip // node-ip: "}},
		"another flag, not this one": {vip: six, k3s: k3s("--node-ip-family x"),
			want: []string{"warn k3s has no --node-ip // node-ip: "}},
	} {
		t.Run(name, func(t *testing.T) {
			dir := t.TempDir()
			if tc.file != "" {
				path := filepath.Join(dir, tc.file)
				if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
					t.Fatal(err)
				}
				if err := os.WriteFile(path, []byte(tc.content), 0o600); err != nil {
					t.Fatal(err)
				}
			}
			doctortest.Expect(t, newServer(t, tc.vip).CheckNodeIP(tc.k3s, filepath.Join(dir, "config.yaml")), tc.want...)
		})
	}
}
