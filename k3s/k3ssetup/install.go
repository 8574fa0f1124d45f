package k3ssetup

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"kineshim/internal/process/service"
	"kineshim/k3s/k3sconfig"
)

// skipStart makes k3s's installer exit once it has enabled the unit. Before it starts k3s itself, it
// deletes the iptables rules of kube-proxy and flannel, so the node's Services would fail until k3s is back.
const skipStart = "INSTALL_K3S_SKIP_START"

// restartAgent follows the installer's choice of init system. Unlike servers, agents may use OpenRC.
const restartAgent = "if command -v rc-service >/dev/null; then rc-service k3s-agent restart; " +
	"else systemctl restart k3s-agent; fi"

// ServerInstallCommand returns the command that installs a k3s server, as root. Without a version,
// it installs the current stable release. An installed k3s keeps its arguments and variables, and
// isn't restarted if it already has that version.
func ServerInstallCommand(ctx context.Context, version string, k k3sconfig.Server) string {
	args, variables := k.InstallerInput()
	if !k.HasUnit() {
		return serverCommand(version, args, variables)
	}

	variables[skipStart] = "true"
	install := serverCommand(version, args, variables)

	installed, _ := k.Version(ctx) // a program that doesn't run is replaced, and needs the restart
	if installed != "" && installed == version {
		return install + " && systemctl start k3s"
	}
	return install + " && systemctl restart k3s"
}

// ServerUpgradeCommand returns the command that upgrades an installed k3s server, as root. It always
// restarts k3s, so it also completes an interrupted upgrade. It fails if that would lose settings.
func ServerUpgradeCommand(version string, k k3sconfig.Server) (string, error) {
	binDir, err := k.InstallerBinDir()
	if err != nil {
		return "", err
	}
	if err := k.CheckInstallerKeepsVariables(); err != nil {
		return "", err
	}

	args, variables := k.InstallerInput()
	variables["INSTALL_K3S_BIN_DIR"] = binDir
	variables[skipStart] = "true"
	return serverCommand(version, args, variables) + " && systemctl restart k3s", nil
}

// AgentInstallCommand returns the command that installs or upgrades a k3s agent, as root. With
// stayAtURL, the agent keeps using url. Otherwise its own load balancer switches to a server's address,
// where the agent notices a power cut only after a timeout.
func AgentInstallCommand(version, url, token string, stayAtURL bool) string {
	shell := "sh -"
	if stayAtURL {
		shell = "sh -s - --disable-apiserver-lb"
	}
	return fmt.Sprintf("%s%s=true K3S_URL=%s K3S_TOKEN=%s %s && %s", installer(version), skipStart,
		service.ShellQuote(url), service.ShellQuote(token), shell, restartAgent)
}

func serverCommand(version string, args []string, variables map[string]string) string {
	command := installer(version)
	for _, name := range slices.Sorted(maps.Keys(variables)) {
		command += name + "=" + service.ShellQuote(variables[name]) + " "
	}

	command += "sh -s - server"
	for _, arg := range args {
		command += " " + service.ShellQuote(arg)
	}
	return command
}

func installer(version string) string {
	// With curl in the pipe, a failed download would be an empty script, which succeeds.
	const download = `installer=$(curl -fsSL https://get.k3s.io) && printf %s "$installer" | `
	if version == "" {
		return download
	}
	return download + "INSTALL_K3S_VERSION=" + service.ShellQuote(version) + " "
}
