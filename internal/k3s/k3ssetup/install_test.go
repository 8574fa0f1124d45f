package k3ssetup

import (
	"os"
	"os/exec"
	"path/filepath"
	"testing"

	"kineshim/internal/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestServerInstallCommand_InAShell(t *testing.T) {
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		"etc/systemd/system/k3s.service": "EnvironmentFile=-/etc/systemd/system/k3s.service.env\n" +
			"ExecStart=/usr/local/bin/k3s \\\n server \\\n '--node-label' \\\n 'a=b c' --token ${SECRET} \\\n\n",
		"etc/systemd/system/k3s.service.env": "K3S_NODE_NAME='my node'\nSECRET=hidden\nK3S_A;B=c\n",
	})
	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)
	k3stest.Must(t, os.Symlink("/bin/sh", filepath.Join(root, "sh")))
	const script = `echo 'printf "[%s]" "$INSTALL_K3S_VERSION" "$K3S_NODE_NAME" "$@"'`
	for curl, want := range map[string]string{
		"":                                       "",
		"curl() { " + script + "; return 18; };": "",
		"curl() { " + script + "; };":            "[v1][my node][server][--node-label][a=b c][--token][${SECRET}]",
	} {
		cmd := exec.Command("/bin/sh", "-c", curl+ServerInstallCommand("v1", k))
		cmd.Env = []string{"PATH=" + root}
		if out, err := cmd.Output(); string(out) != want || (err != nil) != (want == "") {
			t.Errorf("with %q: got %q, %v; want %q", curl, out, err, want)
		}
	}
}
