package k3sconfig

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"syscall"
	"time"
)

// dropInName is kineshim's file in config.yaml.d.
const dropInName = "kineshim.yaml"

// DefaultDropIn is the path of that file, unless k3s is started with another configuration file.
const DefaultDropIn = DefaultFile + ".d/" + dropInName

// inheritedName is the drop-in with the options that were copied from the other server.
const inheritedName = "kineshim-inherited.yaml"

const defaultKubeconfig = "/etc/rancher/k3s/k3s.yaml"

// agentLinks exist while systemd has an agent enabled or running, or OpenRC has it enabled.
var agentLinks = []string{
	"/etc/systemd/system/multi-user.target.wants/k3s-agent.service", "/run/systemd/units/invocation:k3s-agent.service",
	"/etc/runlevels/default/k3s-agent",
}

// Server describes the k3s server of a machine, which need not be installed yet.
type Server struct {
	Config
	// Root is the argument of Inspect. DropIn, the path of kineshim's drop-in, and ServerDir, the
	// directory "server" in k3s's data directory, include it.
	Root, DropIn, ServerDir string
	// HasData means that a k3s server has run here. EmbeddedEtcd means that it has a member of etcd.
	HasData, EmbeddedEtcd bool
	// Configured are the tokens that k3s would start with, and Stored those that it last ran with.
	// Each is "" if there is none.
	Configured, Stored Tokens
	// NodeIP, FlannelInterface and ClusterCIDR are the operator's node-ip, flannel-iface and
	// cluster-cidr. DropInNodeIP is the node-ip in kineshim's drop-in.
	NodeIP, FlannelInterface, ClusterCIDR, DropInNodeIP string
	// Kubeconfig is the file to which k3s writes the administrator's kubeconfig.
	Kubeconfig string
	// FileFlags are those in its configuration files.
	FileFlags Flags
	// WithoutKeys has the path and line of each file that is not a mapping, such as "token:abc". k3s
	// can't start with one, but a running k3s is unaffected, so the other files are still read.
	WithoutKeys []string
	// Agent means that a k3s agent is running here, or starts at boot. It reads the same files.
	Agent bool

	fileValues   []Value
	ownFileFlags Flags
	program      string // from the unit
	service      service
	sources      []lookupFunc // by ascending priority
}

// Inspect reads the configuration and the tokens of the k3s server below root, as Load does.
func Inspect(root string) (Server, error) {
	k := Server{Root: root}
	s, err := readService(root)
	if err != nil {
		return k, err
	}
	if k.service = s; len(s.command) > 0 {
		k.program = s.command[0]
	}
	k.DropIn = filepath.Join(root, s.configFile()+".d", dropInName)
	var tokenFile, agentTokenFile string
	err = s.visit(root, func(from string, lookup lookupFunc) {
		k.apply(from, lookup)
		k.sources = append(k.sources, lookup)
		nodeIP := &k.NodeIP
		if from == k.DropIn {
			nodeIP = &k.DropInNodeIP
		}
		for flag, to := range map[string]*string{
			"token": &k.Configured.Server, "agent-token": &k.Configured.Agent,
			"token-file": &tokenFile, "agent-token-file": &agentTokenFile,
			"node-ip": nodeIP, "flannel-iface": &k.FlannelInterface, "cluster-cidr": &k.ClusterCIDR,
			"write-kubeconfig": &k.Kubeconfig,
		} {
			if value, ok := lookup(flag); ok {
				*to = value
			}
		}
	})
	if err != nil {
		return k, err
	}
	if k.fileValues, err = readValues(k.ConfigFile()); err != nil {
		return k, err
	}
	ownValues, err := readValues(k.ConfigFile(), k.InheritedFile())
	if err != nil {
		return k, err
	}
	k.FileFlags, k.ownFileFlags = flagsOf(k.fileValues), flagsOf(ownValues)
	if k.WithoutKeys, err = filesWithoutKeys(k.ConfigFile()); err != nil {
		return k, err
	}
	k.Agent = slices.ContainsFunc(agentLinks, func(link string) bool {
		_, err := os.Lstat(filepath.Join(root, link))
		return err == nil
	})
	k.Kubeconfig = cmp.Or(k.Kubeconfig, s.env["K3S_KUBECONFIG_OUTPUT"].value, defaultKubeconfig)
	k.ServerDir = filepath.Join(root, cmp.Or(k.DataDir, DefaultDataDir), "server")
	if err := k.findData(); err != nil {
		return k, err
	}
	return k, k.readTokens(tokenFile, agentTokenFile)
}

// ConfigFile returns the path of config.yaml, including Root.
func (k Server) ConfigFile() string { return filepath.Join(k.Root, k.service.configFile()) }

// InheritedFile returns the path of the drop-in with the other server's options, including Root.
func (k Server) InheritedFile() string { return filepath.Join(filepath.Dir(k.DropIn), inheritedName) }

// findData sets HasData and EmbeddedEtcd. tls/ doesn't count: operators put their own CAs there
// before the first start.
func (k *Server) findData() error {
	const etcd = "db/etcd/member"
	for _, name := range []string{etcd, "db/state.db", "token", "cred/passwd"} {
		switch _, err := os.Stat(filepath.Join(k.ServerDir, name)); {
		case err == nil:
			k.HasData, k.EmbeddedEtcd = true, name == etcd
			return nil
		case !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, syscall.ENOTDIR):
			return err
		}
	}
	return nil
}

// readTokens reads the token files. As in k3s, token-file overrides token.
func (k *Server) readTokens(tokenFile, agentTokenFile string) error {
	files := map[*string]string{
		&k.Stored.Server: filepath.Join(k.ServerDir, "token"),
		&k.Stored.Agent:  filepath.Join(k.ServerDir, "agent-token"),
	}
	for to, path := range map[*string]string{&k.Configured.Server: tokenFile, &k.Configured.Agent: agentTokenFile} {
		if path != "" {
			files[to] = filepath.Join(k.Root, path)
		}
	}
	for to, path := range files {
		var err error
		if *to, err = readFile(path); err != nil {
			return err
		}
	}
	if k.Stored.Server != "" && k.Stored.Agent == "" { // old versions of k3s don't write the file
		k.Stored.Agent = k.Configured.Agent
	}
	k.Configured, k.Stored = k.Configured.Short(), k.Stored.Short()
	return nil
}

// Tokens returns the tokens that k3s last ran with, or else the configured ones.
func (k Server) Tokens() Tokens { return cmp.Or(k.Stored, k.Configured) }

// UsesKineshim recognizes the client certificate that kineshim issues for k3s.
func (c Config) UsesKineshim() bool { return strings.HasSuffix(c.CertFile, "/clients/k3s.crt") }

// versionTimeout limits k3s --version, which only prints two lines.
const versionTimeout = 10 * time.Second

// installedProgram is where k3s's installer puts the program.
const installedProgram = "/usr/local/bin/k3s"

var versionLine = regexp.MustCompile(`(?m)^\S+ version (v\d\S*)`)

// Version runs the installed k3s for its version, such as v1.34.1+k3s1. It returns "" if k3s isn't
// installed.
func (k Server) Version(ctx context.Context) (string, error) {
	ctx, cancel := context.WithTimeout(ctx, versionTimeout)
	defer cancel()
	program := filepath.Join(k.Root, cmp.Or(k.program, installedProgram))
	out, err := exec.CommandContext(ctx, program, "--version").Output()
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	if err != nil {
		return "", fmt.Errorf("%s --version: %w", program, err)
	}
	m := versionLine.FindSubmatch(out)
	if m == nil {
		return "", fmt.Errorf("%s --version printed no version", program)
	}
	return string(m[1]), nil
}
