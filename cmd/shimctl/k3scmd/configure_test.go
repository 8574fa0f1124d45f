package k3scmd

import (
	"bytes"
	"context"
	"errors"
	"os"
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
	"kineshim/testkit/k3stest"
)

// k3sMachine is a data node with a virtual address, and k3s's files below a root of its own.
type k3sMachine struct {
	t    *testing.T
	root string
	cfg  config.Node
}

func newK3sMachine(t *testing.T, files map[string]string) k3sMachine {
	t.Helper()
	cfg, err := config.ParseNode("test", []byte("node: node1\ndata_dir: /d\n"+config.RefusePlainText+
		config.VIPEtcdYAML+"vips: [{address: 192.0.2.50}]\napiserver: {listen: ':7443'}\n"))
	k3stest.Must(t, err)
	cfg.DataDir = t.TempDir()
	m := k3sMachine{t, t.TempDir(), cfg}
	k3stest.WriteFiles(t, m.root, files)
	return m
}

func (m k3sMachine) host() k3shost.Host {
	m.t.Helper()
	k, err := k3sconfig.Inspect(m.root)
	k3stest.Must(m.t, err)
	s, err := k3ssetup.LoadSettings(m.cfg.DataDir)
	k3stest.Must(m.t, err)
	return k3shost.Host{Config: m.cfg, K3s: k, Settings: s}
}

// expect runs a command's function, and checks that it prints want or is refused with it.
func (m k3sMachine) expect(code int, want string, f func(*command.App, k3shost.Host) error) {
	m.t.Helper()
	var stdout, stderr bytes.Buffer
	err := f(command.NewApp(nil, &stdout, &stderr), m.host())
	got, exit := stdout.String(), &exitcode.Error{Code: exitcode.OK}
	if err != nil {
		if got, exit.Code = err.Error(), exitcode.Failed; errors.As(err, &exit) && stdout.Len() > 0 {
			m.t.Errorf("a refused command printed %s", &stdout)
		}
	}
	if exit.Code != code || !strings.Contains(got, want) {
		m.t.Errorf("got exit %d, %q; want %d, %q", exit.Code, got, code, want)
	}
}

func configuring(c *k3sdata.Cluster, given string) func(*command.App, k3shost.Host) error {
	return func(a *command.App, h k3shost.Host) error { return configureK3s(a, h, c, given) }
}

func installing(c *k3sdata.Cluster) func(*command.App, k3shost.Host) error {
	return func(a *command.App, h k3shost.Host) error {
		return printServerInstall(context.Background(), a, h, c, config.DefaultNodeFile)
	}
}

// runningK3s returns a cluster with these tokens, whose newest server has v1.34.10+k3s1.
func runningK3s(t *testing.T, server, agent string) *k3sdata.Cluster {
	c := &k3sdata.Cluster{}
	key, value := k3stest.Bootstrap(t, server, map[string]string{"PasswdFile": k3stest.Passwords(server, agent)})
	c.Add(key, value, 1)
	const controlPlane = "node-role.kubernetes.io/control-plane"
	for version, label := range map[string]string{"v1.34.9+k3s2": controlPlane, "v1.34.10+k3s1": controlPlane,
		"v1.35.0+k3s1": "agent", "v9.0.0; reboot": controlPlane} {
		status := k3stest.Field(3, k3stest.Field(7, k3stest.Field(7, []byte(version))))
		c.Add("/registry/minions/"+version, k3stest.Object(k3stest.Pair(11, label, "true"), status), 1)
	}
	return c
}

const pinnedInstall = " | INSTALL_K3S_VERSION=v1.34.10+k3s1 sh -s - server\n"

func TestK3sConfigure_NewClusterThenRotationElsewhere(t *testing.T) {
	m, empty := newK3sMachine(t, nil), &k3sdata.Cluster{}
	m.expect(exitcode.Unsafe, "shimctl k3s configure", installing(empty))
	m.expect(exitcode.OK, "Wrote", configuring(empty, ""))
	m.expect(exitcode.OK, "up to date", configuring(empty, ""))
	m.expect(exitcode.OK, " | sh -s - server\n", installing(empty))
	first := m.host().K3s.Configured
	m.expect(exitcode.OK, pinnedInstall, installing(runningK3s(t, first.Server, first.Agent)))

	rotated := runningK3s(t, "rotated", first.Agent)
	m.expect(exitcode.Unsafe, "shimctl k3s configure", installing(rotated))
	m.expect(exitcode.Unsafe, "--token-file", configuring(rotated, ""))
	m.expect(exitcode.Unsafe, "--token-file", configuring(rotated, "mistyped"))
	m.expect(exitcode.OK, "Wrote", configuring(rotated, "rotated"))
	if h, want := m.host(), (k3sconfig.Tokens{Server: "rotated", Agent: first.Agent}); h.K3s.Configured != want ||
		h.Settings.Tokens != want {
		t.Errorf("got %+v and %+v, want %+v", h.K3s.Configured, h.Settings, want)
	}
}

func TestK3sConfigure_RecoversTheAgentTokenAfterARestore(t *testing.T) {
	m, restored := newK3sMachine(t, nil), runningK3s(t, "old", "agents")
	m.expect(exitcode.OK, "Wrote", configuring(&k3sdata.Cluster{}, "old"))
	m.expect(exitcode.Unsafe, "other tokens", installing(restored))
	m.expect(exitcode.OK, "Wrote", configuring(restored, ""))
	m.expect(exitcode.OK, pinnedInstall, installing(restored))
}

func TestK3sConfigure_KeepsAnAgentTokenThatTheDatastoreDoesNotShow(t *testing.T) {
	for _, prefix := range []string{"", "sha256:"} {
		m := newK3sMachine(t, nil)
		m.expect(exitcode.OK, "Wrote", configuring(&k3sdata.Cluster{}, ""))
		first := m.host().K3s.Configured
		with := func(token string) *k3sdata.Cluster {
			c := &k3sdata.Cluster{}
			key, sealed := k3stest.Bootstrap(t, token, map[string]string{"ServerCA": "ca"})
			c.Add(key, append([]byte(prefix), sealed...), 1)
			c.Add("/registry/minions/other", k3stest.NodeAt("control-plane", "v1.34.10+k3s1"), 1)
			return c
		}

		m.expect(exitcode.OK, pinnedInstall, installing(with(first.Server)))
		m.expect(exitcode.Unsafe, "other tokens", installing(with("rotated")))
		m.expect(exitcode.OK, "Wrote", configuring(with("rotated"), "rotated"))
		if got, want := m.host().K3s.Configured, (k3sconfig.Tokens{Server: "rotated", Agent: first.Agent}); got != want {
			t.Errorf("with the prefix %q, the tokens are %+v; want %+v", prefix, got, want)
		}
	}
}

func TestK3sConfigure_AdoptsAK3sThatWasConfiguredByHand(t *testing.T) {
	m := newK3sMachine(t, map[string]string{
		k3sconfig.DefaultFile:       "datastore-endpoint: x\ndatastore-certfile: /d/clients/k3s.crt\ntoken: old\n",
		k3stest.ServerDir + "token": "K10ab::server:rotated\n",
	})
	m.expect(exitcode.Unsafe, "Restore a backup first", configuring(&k3sdata.Cluster{}, "another"))
	m.expect(exitcode.OK, "systemctl restart k3s", configuring(runningK3s(t, "rotated", "rotated"), ""))
	if k := m.host().K3s; k.Configured != (k3sconfig.Tokens{Server: "rotated"}) || !strings.Contains(k.Endpoint, ",") {
		t.Errorf("got %+v", k)
	}
}

func TestK3sCommands_WaitForTheMigration(t *testing.T) {
	empty := &k3sdata.Cluster{}
	first := newK3sMachine(t, map[string]string{k3stest.ServerDir + "token": "old"})
	first.expect(exitcode.Unsafe, "shimctl k3s migrate", configuring(empty, ""))
	first.expect(exitcode.Unsafe, "shimctl k3s migrate", installing(empty))
	if _, err := os.Stat(first.host().K3s.DropIn); err == nil {
		t.Error("the drop-in was written")
	}
	second := newK3sMachine(t, nil)
	pending := k3ssetup.Settings{Server: "old", MigrateFrom: "node2"}
	k3stest.Must(t, pending.Save(second.cfg.DataDir))
	second.expect(exitcode.OK, "Wrote", configuring(empty, ""))
	second.expect(exitcode.Unsafe, "on node2: shimctl k3s migrate", installing(empty))
	second.expect(exitcode.OK, pinnedInstall, installing(runningK3s(t, "old", "old")))
}

func TestK3sInstallCommand_WaitsForTheRecovery(t *testing.T) {
	empty, m := &k3sdata.Cluster{}, newK3sMachine(t, nil)
	k3stest.Must(t, k3ssetup.Settings{Server: "old", RestoreOn: "node2"}.Save(m.cfg.DataDir))
	m.expect(exitcode.OK, "Wrote", configuring(empty, ""))
	m.expect(exitcode.Unsafe, "shimctl status on node2", installing(empty))
	restored := runningK3s(t, "old", "old")
	restored.UID = "uid"
	m.expect(exitcode.OK, pinnedInstall, installing(restored))
}

func TestK3sInstallCommand_RefusesUnreadableObjects(t *testing.T) {
	m := newK3sMachine(t, nil)
	m.expect(exitcode.OK, "Wrote", configuring(&k3sdata.Cluster{}, ""))
	node := k3stest.NodeAt("control-plane", "v1.34.10+k3s1")

	for value, cause := range map[string]string{
		"\x00k8s\x01":              "--storage-compression-config",
		"k8s:enc:aescbc:v1:key:":   "encrypted",
		`{"kind": "Node"}`:         "isn't protobuf",
		string(node[:len(node)/2]): "isn't protobuf",
	} {
		for _, key := range []string{"/registry/minions/node1", "/registry/namespaces/kube-system"} {
			c := &k3sdata.Cluster{}
			c.Add(key, []byte(value), 1)
			m.expect(exitcode.Unsafe, cause, installing(c))

			c.Add("/registry/minions/node2", node, 1) // the unreadable server may be newer
			m.expect(exitcode.Unsafe, key, installing(c))
		}
	}
}

func TestK3sInstallCommand_ForAgents(t *testing.T) {
	forAgent := func(a *command.App, h k3shost.Host) error {
		return printAgentInstall(a, h, runningK3s(t, "servers", "it's").ServerVersion(), false)
	}
	newK3sMachine(t, nil).expect(exitcode.Failed, "hasn't started", forAgent)
	newK3sMachine(t, map[string]string{
		k3stest.ServerDir + "token": "K10ab::server:servers\n", k3stest.ServerDir + "agent-token": "K10ab::node:it's\n",
	}).expect(exitcode.OK, `K3S_URL=https://192.0.2.50:7443 K3S_TOKEN='K10ab::node:it'\''s' sh -`, forAgent)
}

func TestK3sInstallCommand_KeepsAgentsAtVirtualAddress(t *testing.T) {
	const disabled, kept = " sh -s - --disable-apiserver-lb && ", " sh - && "
	m := newK3sMachine(t, map[string]string{k3stest.ServerDir + "token": "K10ab::server:servers\n"})
	forAgent := func(version string, keepBalancer bool) func(*command.App, k3shost.Host) error {
		return func(a *command.App, h k3shost.Host) error { return printAgentInstall(a, h, version, keepBalancer) }
	}
	m.expect(exitcode.OK, disabled, forAgent("v1.35.1+k3s1", false))
	m.expect(exitcode.OK, kept, forAgent("v1.35.1+k3s1", true))
	m.expect(exitcode.OK, kept, forAgent("v1.28.3+k3s2", false)) // it would exit

	withoutBalancer, withoutAddress := m, m
	withoutBalancer.cfg.APIServer.Listen = ""
	withoutAddress.cfg.VIPs = nil
	withoutBalancer.expect(exitcode.OK, kept, forAgent("v1.35.1+k3s1", false))
	withoutAddress.expect(exitcode.OK, kept, forAgent("v1.35.1+k3s1", false))
}

func TestK3sConfigure_LeavesAnAgentAlone(t *testing.T) {
	const enabled = "etc/systemd/system/multi-user.target.wants/k3s-agent.service"
	m, c := newK3sMachine(t, map[string]string{enabled: "[Unit]"}), runningK3s(t, "old", "agents")
	m.expect(exitcode.Unsafe, "systemctl disable --now k3s-agent", configuring(c, "old"))
	m.expect(exitcode.Unsafe, "systemctl disable --now k3s-agent", installing(c))
	if _, err := os.Stat(m.host().K3s.DropIn); err == nil {
		t.Error("the agent has a server's configuration")
	}
	k3stest.Must(t, os.Remove(m.root+"/"+enabled))
	m.expect(exitcode.OK, "Wrote", configuring(c, "old"))
	m.expect(exitcode.OK, pinnedInstall, installing(c))
}

func TestK3sConfigure_AnnouncesAnotherNodeIP(t *testing.T) {
	m := newK3sMachine(t, map[string]string{k3sconfig.DefaultDropIn: "node-ip: 203.0.113.77"})

	for _, want := range []bool{true, false} {
		var out bytes.Buffer
		k3stest.Must(t, configureK3s(command.NewApp(nil, &out, &out), m.host(), &k3sdata.Cluster{}, ""))
		if got := strings.Contains(out.String(), "node-ip changes"); got != want {
			t.Errorf("a change is announced: %v, want %v, in:\n%s", got, want, &out)
		}
	}
}
