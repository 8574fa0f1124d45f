package k3ssetup

import (
	"bytes"
	"errors"
	"fmt"
	"maps"
	"net"
	"slices"

	"go.yaml.in/yaml/v3"

	"kineshim/internal/config"
	"kineshim/internal/k3s/k3sconfig"
	"kineshim/internal/process/service"
)

// APIURL returns the address at which kubectl and agents reach the Kubernetes API: the balancer on
// the virtual address, if both exist. highlyAvailable is false if it is this server's own address.
func APIURL(cfg config.Node, k k3sconfig.Server) (url string, highlyAvailable bool) {
	host, _, _ := net.SplitHostPort(cfg.Self().Peer) // it has been validated
	port := k.APIPort()
	vips := virtualAddresses(cfg)
	if len(vips) > 0 {
		host = vips[0].String()
	}
	if _, balancer, err := net.SplitHostPort(cfg.APIServer.Listen); err == nil {
		port = balancer
	}
	return "https://" + net.JoinHostPort(host, port), len(vips) > 0
}

// ServerInstallCommand returns the command that installs a k3s server, as root. Without a version,
// it installs the current stable release. An installed k3s keeps its arguments and variables.
func ServerInstallCommand(version string, k k3sconfig.Server) string {
	args, variables := k.InstallerInput()
	return serverCommand(version, args, variables)
}

// ServerUpgradeCommand is ServerInstallCommand for an installed k3s. It fails if that would lose settings.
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
	// After an interrupted upgrade, the installer would find no file to change, and leave the old k3s running.
	variables["INSTALL_K3S_FORCE_RESTART"] = "true"
	return serverCommand(version, args, variables), nil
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

// AgentInstallCommand returns the command that installs a k3s agent, as root.
func AgentInstallCommand(version, url, token string) string {
	return fmt.Sprintf("%sK3S_URL=%s K3S_TOKEN=%s sh -", installer(version), service.ShellQuote(url),
		service.ShellQuote(token))
}

func installer(version string) string {
	// With curl in the pipe, a failed download would be an empty script, which succeeds.
	const download = `installer=$(curl -fsSL https://get.k3s.io) && printf %s "$installer" | `
	if version == "" {
		return download
	}
	return download + "INSTALL_K3S_VERSION=" + service.ShellQuote(version) + " "
}

// Kubeconfig returns k3s's kubeconfig with url as the server of its cluster.
func Kubeconfig(original []byte, url string) ([]byte, error) {
	var document yaml.Node
	if yaml.Unmarshal(original, &document) != nil || len(document.Content) == 0 { // the error could quote a key
		return nil, errors.New("it is not valid YAML")
	}
	clusters := child(document.Content[0], "clusters")
	if len(clusters.Content) == 0 {
		return nil, errors.New("it has no cluster")
	}
	server := child(child(clusters.Content[0], "cluster"), "server")
	if server.Kind != yaml.ScalarNode {
		return nil, errors.New("its cluster has no server")
	}
	server.SetString(url)
	var b bytes.Buffer
	e := yaml.NewEncoder(&b)
	e.SetIndent(2)
	err := errors.Join(e.Encode(&document), e.Close())
	return b.Bytes(), err
}

// child returns the value of a key, or an empty node.
func child(mapping *yaml.Node, key string) *yaml.Node {
	for i := 0; i+1 < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	return &yaml.Node{}
}
