package k3scmd

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestK3sPrepare_KeepsInheritedOptionsInAFile(t *testing.T) {
	m := newK3sMachine(t, map[string]string{k3sconfig.DefaultFile: "disable: traefik\nnode-ip: 192.0.2.1"})
	m.expect(exitcode.OK, "Wrote", configuring(runningK3s(t, "old", "old"), "old"))
	beside := func(args string) func(*command.App, k3shost.Host) error {
		c := runningK3s(t, "old", "old")
		role := k3stest.Pair(11, "node-role.kubernetes.io/control-plane", "true")
		c.Add("/registry/minions/other", k3stest.Object(append(role, k3stest.Pair(12, "k3s.io/node-args", args)...)), 1)
		return func(a *command.App, h k3shost.Host) error { return inheritOptions(a, h, c) }
	}
	const all = `["--disable=traefik,servicelb","--embedded-registry","--secrets-encryption-provider=secretbox"]`
	for _, step := range []struct{ args, flag, want string }{
		{all, "disable", "servicelb,traefik"},
		{all, "embedded-registry", "true"},
		{"unknown", "secrets-encryption-provider", "secretbox"},
		{`["--disable=traefik","--cluster-domain=a: #b"]`, "cluster-domain", "a: #b"},
		{`["--disable=traefik"]`, "cluster-domain", "cluster.local"},
	} {
		m.expect(exitcode.OK, "", beside(step.args))
		if got := m.host().K3s.FileFlags.Shared(step.flag); got != step.want {
			t.Errorf("%+v: got %q", step, got)
		}
	}
	m.expect(exitcode.Unsafe, `disable is "traefik" here`, beside(`["server"]`))
	k3stest.WriteFiles(t, m.root, map[string]string{k3sconfig.DefaultFile + ".d/z.yaml": "disable: traefik"})
	m.expect(exitcode.Failed, "a later drop-in overrides disable", beside(all))
}

func TestK3sPrepare_PassesOnFlannelsVariables(t *testing.T) {
	const own = "HTTP_PROXY=http://192.0.2.9"
	m := newK3sMachine(t, map[string]string{k3sconfig.DefaultFile: "node-ip: 192.0.2.1", k3sconfig.VariablesFile: own})
	m.expect(exitcode.OK, "Wrote", configuring(runningK3s(t, "old", "old"), "old"))
	beside := func(variables string) func(*command.App, k3shost.Host) error {
		c := runningK3s(t, "old", "old")
		c.Add("/registry/minions/other", k3stest.Object(slices.Concat(
			k3stest.Pair(11, "node-role.kubernetes.io/control-plane", "true"),
			k3stest.Pair(12, "k3s.io/node-args", `["server","--supervisor-metrics"]`),
			k3stest.Pair(12, "k3s.io/node-env", variables))), 1)
		return func(a *command.App, h k3shost.Host) error { return inheritOptions(a, h, c) }
	}

	m.expect(exitcode.Failed, "correct it there", beside(`{"K3S_FLANNEL_VXLAN_VNI": "2\nK3S_TOKEN=x"}`))
	const moved = `{"K3S_FLANNEL_VXLAN_PORT": "4789", "K3S_NODE_NAME": "other"}`
	m.expect(exitcode.OK, "open UDP port 4789", beside(moved))
	m.expect(exitcode.OK, "supervisor-metrics: true", beside(moved))
	m.expect(exitcode.Unsafe, `K3S_FLANNEL_VXLAN_PORT is "4789" here, and "8472" on other`, beside("{}"))
	m.expect(exitcode.OK, "", beside("an unknown format"))

	text, err := os.ReadFile(filepath.Join(m.root, k3sconfig.VariablesFile))
	k3stest.Must(t, err)
	if got := string(text); !strings.HasPrefix(got, own+"\n") || strings.Count(got, "K3S_") != 1 {
		t.Errorf("%s has %q; want the operator's line, and the port once", k3sconfig.VariablesFile, got)
	}
	if got := m.host().K3s.Flags().VXLANPort(); got != 4789 {
		t.Errorf("VXLANPort() = %d; want 4789", got)
	}
}
