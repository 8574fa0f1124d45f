package k3scmd

import (
	"bytes"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/k3s/k3sdata"
	"kineshim/testkit/k3stest"
)

const (
	unitFile = "etc/systemd/system/k3s.service"
	unitText = "EnvironmentFile=-/etc/default/%N\nEnvironmentFile=-/" + unitFile + ".env\n" +
		"ExecStart=/opt/bin/k3s \\\n server \\\n '--node-name' \\\n 'node2' \\\n '--node-label=a=b c' \\\n\n"
)

// secondServer returns node2 after node1 has been upgraded.
func secondServer(t *testing.T, files map[string]string) k3sMachine {
	m := newK3sMachine(t, map[string]string{unitFile: unitText})
	m.expect(exitcode.OK, "Wrote", configuring(&k3sdata.Cluster{}, "secret"))
	k3stest.WriteFiles(t, m.root, files)
	return m
}

func upgrading(a *command.App, h k3shost.Host) error {
	c := &k3sdata.Cluster{}
	c.Add("/registry/minions/node1", k3stest.NodeAt("control-plane", "v1.35.0+k3s1"), 1)
	c.Add("/registry/minions/node2", k3stest.NodeAt("control-plane", "v1.34.1+k3s1"), 1)
	return printServerUpgrade(a, h, c, config.DefaultNodeFile, "v1.35.0+k3s1")
}

func TestK3sUpgrade_InAShell(t *testing.T) {
	m := secondServer(t, map[string]string{unitFile + ".env": "K3S_TOKEN='secret'\nno_proxy='a, b'\n"})
	k3stest.Must(t, os.Symlink("/bin/sh", filepath.Join(m.root, "sh")))
	var printed bytes.Buffer
	k3stest.Must(t, upgrading(command.NewApp(nil, &printed, io.Discard), m.host()))

	const curl = `curl() { echo 'printf "[%s]" "$INSTALL_K3S_VERSION" "$INSTALL_K3S_BIN_DIR" ` +
		`"$INSTALL_K3S_SKIP_START" "$K3S_TOKEN" "$no_proxy" "$@"'; }; systemctl() { echo " $*"; };`
	const waited = "wait --for healthy --ignore-restart-needed\n"
	for healthy, want := range map[string]string{
		"false": waited,
		"true": waited + "[v1.35.0+k3s1][/opt/bin][true][secret][a, b][server][--node-name][node2][--node-label=a=b c]" +
			" restart k3s\n",
	} {
		cmd := exec.Command("/bin/sh", "-c", curl+`shimctl() { echo "$@"; `+healthy+"; };"+printed.String())
		cmd.Env = []string{"PATH=" + m.root}
		if out, err := cmd.Output(); string(out) != want || (err == nil) != (healthy == "true") {
			t.Errorf("healthy = %s: got %q, %v; want %q", healthy, out, err, want)
		}
	}
}

func TestK3sUpgrade_RefusesToLoseSettings(t *testing.T) {
	for want, files := range map[string]map[string]string{
		"GOGC in":        {unitFile + ".env": "GOGC=50\n"},
		"K3S_DEBUG in":   {unitFile: unitText + "Environment=K3S_DEBUG=true\n"},
		"HTTP_PROXY in":  {unitFile: unitText + "EnvironmentFile=/etc/proxy\n", "etc/proxy": "HTTP_PROXY=x\n"},
		"wasn't written": {unitFile: "ExecStart=/usr/bin/nice k3s server --node-name node2\n"},
	} {
		secondServer(t, files).expect(exitcode.Unsafe, want, upgrading)
	}

	secondServer(t, map[string]string{
		"etc/default/k3s": "GOGC=50\n", "etc/proxy": "HTTP_PROXY=x\n",
		unitFile + ".d/own.conf": "Environment=K3S_DEBUG=true\nEnvironmentFile=/etc/proxy\n",
	}).expect(exitcode.OK, "sh -s - server", upgrading)
}
