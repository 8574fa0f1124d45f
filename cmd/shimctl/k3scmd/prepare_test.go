package k3scmd

import (
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/k3s/k3sconfig"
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
