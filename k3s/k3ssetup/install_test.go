package k3ssetup

import (
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"kineshim/k3s/k3sconfig"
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
		cmd := exec.Command("/bin/sh", "-c", "systemctl() { :; };"+curl+ServerInstallCommand(t.Context(), "v1", k))
		cmd.Env = []string{"PATH=" + root}
		if out, err := cmd.Output(); string(out) != want || (err != nil) != (want == "") {
			t.Errorf("with %q: got %q, %v; want %q", curl, out, err, want)
		}
	}
}

func TestServerUpgradeCommand_KeepsVariablesOrRefuses(t *testing.T) {
	for name, kept := range map[string]bool{
		"K3S_NODE_NAME": true, "CONTAINERD_LOG_LEVEL": true, "KINE_COMPACT_INTERVAL": true, "https_proxy": true,
		"KINESHIM_CONFIG": false, "GOGC": false,
	} {
		root := t.TempDir()
		k3stest.WriteFiles(t, root, map[string]string{
			unitFile:          "EnvironmentFile=-" + unitFile + ".env\nExecStart=/usr/local/bin/k3s server\n",
			unitFile + ".env": name + "=1\n",
		})
		k, err := k3sconfig.Inspect(root)
		k3stest.Must(t, err)

		command, err := ServerUpgradeCommand("v2", k)
		passed := strings.Contains(command, " "+name+"=1 ")
		refused := err != nil && strings.Contains(err.Error(), name)
		if passed != kept || refused == kept {
			t.Errorf("%s: ServerUpgradeCommand() = %q, %v; want it kept: %t", name, command, err, kept)
		}
	}
}

// serverWith returns a server whose installed k3s prints this version.
func serverWith(t *testing.T, version string) k3sconfig.Server {
	root := t.TempDir()
	k3stest.WriteFiles(t, root, map[string]string{
		"etc/systemd/system/k3s.service": "ExecStart=/usr/local/bin/k3s server\n",
		"usr/local/bin/k3s":              "#!/bin/sh\necho k3s version " + version,
	})
	k3stest.Must(t, os.Chmod(filepath.Join(root, "usr/local/bin/k3s"), 0o755))

	k, err := k3sconfig.Inspect(root)
	k3stest.Must(t, err)
	return k
}

// stepsFormat takes the exit codes of the download, the installer and the init system.
const stepsFormat = `curl() { echo 'printf "skip=%%s;" "$INSTALL_K3S_SKIP_START"; exit %[2]d'; return %[1]d; }
systemctl() { printf 'systemctl %%s' "$*"; return %[3]d; }
`

func TestInstallerCommands_StartK3sOnlyAfterSuccess(t *testing.T) {
	path := t.TempDir()
	k3stest.Must(t, os.Symlink("/bin/sh", filepath.Join(path, "sh")))

	install := func(version string, k k3sconfig.Server) string { return ServerInstallCommand(t.Context(), version, k) }
	upgrade, err := ServerUpgradeCommand("v2", serverWith(t, "v2"))
	k3stest.Must(t, err)
	agent := AgentInstallCommand("v2", "https://192.0.2.50:7443", "secret", true)
	const openRC = `alias rc-service='systemctl on OpenRC'` + "\n"

	const skipped, restart = "skip=true;", "systemctl restart k3s"
	for name, c := range map[string]struct{ command, installer, start string }{
		"first installation":  {install("v2", k3sconfig.Server{}), "skip=;", ""},
		"same version":        {install("v2", serverWith(t, "v2")), skipped, "systemctl start k3s"},
		"other version":       {install("v2", serverWith(t, "v1")), skipped, restart},
		"damaged program":     {install("", serverWith(t, "")), skipped, restart},
		"interrupted upgrade": {upgrade, skipped, restart},
		"agent":               {agent, skipped, "systemctl restart k3s-agent"},
		"agent on OpenRC":     {openRC + agent, skipped, "systemctl on OpenRC k3s-agent restart"},
	} {
		expect := func(download, installer, start int, want string, wantCode int) {
			cmd := exec.Command("/bin/sh", "-c", fmt.Sprintf(stepsFormat, download, installer, start)+c.command)
			cmd.Env = []string{"PATH=" + path}
			out, _ := cmd.CombinedOutput() // the exit code is compared
			if code := cmd.ProcessState.ExitCode(); string(out) != want || code != wantCode {
				t.Errorf("%s: got %q, exit code %d; want %q, %d", name, out, code, want, wantCode)
			}
		}

		expect(0, 0, 0, c.installer+c.start, 0)
		expect(18, 0, 0, "", 18)
		expect(0, 3, 0, c.installer, 3)
		if c.start != "" {
			expect(0, 0, 4, c.installer+c.start, 4)
		}
	}
}
