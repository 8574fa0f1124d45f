package k3ssetup

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"net/netip"
	"path/filepath"
	"slices"
	"strings"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/netio/subnets"
	"kineshim/internal/pki/clientcerts"
	"kineshim/internal/yamltext"
	"kineshim/k3s/k3sconfig"
)

// DropIn is kineshim's file in k3s's config.yaml.d. Its keys override those in config.yaml, except
// for those with a plus, which append.
type DropIn struct {
	Endpoint   string   `yaml:"datastore-endpoint"`
	CAFile     string   `yaml:"datastore-cafile"`
	CertFile   string   `yaml:"datastore-certfile"`
	KeyFile    string   `yaml:"datastore-keyfile"`
	Token      string   `yaml:"token"`
	AgentToken string   `yaml:"agent-token,omitempty"`
	NodeIP     string   `yaml:"node-ip,omitempty"`
	TLSSANs    []string `yaml:"tls-san+,omitempty"`

	// DisableAgent keeps a rehearsal's pods from reaching the original cluster's databases and shares.
	DisableAgent bool `yaml:"disable-agent,omitempty"`

	ControllerArgs []string `yaml:"kube-controller-manager-arg+,omitempty"`
	SchedulerArgs  []string `yaml:"kube-scheduler-arg+,omitempty"`
}

// ErrOwnCertificates means that kineshim doesn't know which certificates k3s should use.
var ErrOwnCertificates = errors.New("kineshim configures k3s only with the cluster's own certificates: " +
	"that needs accept_plain_text: false, https:// in client_listen, and no client_tls")

// ErrAgent means that a drop-in would keep the machine's k3s agent from starting.
var ErrAgent = errors.New(`this machine is a k3s agent, which can't start with a server's configuration. Don't uninstall
it, because that deletes its volumes. To make it a server, once the other server's k3s uses kineshim, as root:

  systemctl disable --now k3s-agent
  shimctl k3s configure
  shimctl k3s install-command | sh`)

// Supported returns ErrOwnCertificates unless the node's k3s can be configured.
func Supported(cfg config.Node) error {
	if !cfg.IssuesCertificates() || cfg.ClientTLS.Enabled() || !cfg.ClientAddresses()[0].TLS {
		return ErrOwnCertificates
	}
	return nil
}

// NewDropIn returns the drop-in for the k3s on this machine. cfg must have the node's own addresses
// in Members.
func NewDropIn(cfg config.Node, k k3sconfig.Server, tokens k3sconfig.Tokens) (DropIn, error) {
	if k.Agent {
		return DropIn{}, ErrAgent
	}
	if err := errors.Join(Supported(cfg), tokens.Check()); err != nil {
		return DropIn{}, err
	}
	rehearsal, err := IsRehearsal(cfg.DataDir)
	if err != nil {
		return DropIn{}, err
	}
	installed, _ := k.Version(context.Background()) // a program that doesn't run will be replaced

	files := clientcerts.In(cfg.DataDir)
	d := DropIn{
		Endpoint: strings.Join(Endpoints(cfg), ","), CAFile: files.CA(), CertFile: files.Cert(), KeyFile: files.Key(),
		Token: tokens.Server, AgentToken: tokens.Agent, DisableAgent: rehearsal,
		ControllerArgs: append(electionArgs(k, ControllerFlag), detachArgs(k, installed)...),
		SchedulerArgs:  electionArgs(k, "kube-scheduler-arg"),
	}
	for _, vip := range virtualAddresses(cfg) {
		d.TLSSANs = append(d.TLSSANs, vip.String())
	}
	addresses, err := subnets.Usable()
	if err != nil {
		return d, err
	}
	d.NodeIP = nodeIP(cfg, k, addresses)
	return d, nil
}

// electionArgs makes a new k3s look for a released leader lease twice as often as by default, unless the
// operator has chosen a period.
func electionArgs(k k3sconfig.Server, flag string) []string {
	const option, ours = "leader-elect-retry-period", "leader-elect-retry-period=1s"
	args := k.Flags()[flag]
	chosen := slices.ContainsFunc(args, func(arg string) bool { return arg != ours && strings.Contains(arg, option) })
	if chosen || k.HasData && !slices.Contains(args, ours) {
		return nil
	}
	return []string{ours}
}

// Endpoints returns the URLs at which an API server on this machine should reach its datastore: the
// local kineshim and, if it serves the etcd API, the first virtual address.
//
// The other server's own address isn't among them. After that server has lost power, its connections
// stay open, and the etcd client would keep sending them half of all requests.
func Endpoints(cfg config.Node) []string {
	local := cfg.ClientAddresses()[0]
	local.HostPort = config.DialAddress(local.HostPort)
	urls := []string{local.URL()}
	if vips := virtualAddresses(cfg); len(vips) > 0 && cfg.VIPEtcd.Port != 0 {
		local.HostPort = netip.AddrPortFrom(vips[0], uint16(cfg.VIPEtcd.Port)).String()
		urls = append(urls, local.URL())
	}
	return urls
}

func virtualAddresses(cfg config.Node) (all []netip.Addr) {
	for _, v := range cfg.VIPs {
		if p, err := v.Prefix(); err == nil { // the configuration has been validated
			all = append(all, p.Addr())
		}
	}
	return all
}

const dropInHeader = `# Written by kineshim, and overwritten by "shimctl k3s configure".
# Put your own settings into config.yaml. After you set node-ip there, run that command.
`

// Render returns the file's content.
func (d DropIn) Render() []byte {
	text, err := yamltext.Encode(d)
	if err != nil {
		panic(err) // strings can always be encoded
	}
	return append([]byte(dropInHeader), text...)
}

// Write atomically replaces the drop-in of k, unless it is up to date. Only root can read it.
func (d DropIn) Write(k k3sconfig.Server) (changed bool, err error) {
	return writeIfChanged(k.DropIn, d.Render())
}

func writeIfChanged(path string, content []byte) (changed bool, err error) {
	if old, err := fsutil.ReadFile(path); err == nil && bytes.Equal(old, content) {
		return false, nil
	}
	if err = fsutil.MkdirAll(filepath.Dir(path), 0o755); err == nil {
		err = fsutil.WriteDurably(path, content, 0o600)
	}
	if err != nil {
		return false, fmt.Errorf("write k3s's configuration: %w", err)
	}
	return true, nil
}

// CheckEffective returns an error if k3s wouldn't use the drop-in that has been written, because a
// later drop-in or the service's command line overrides it.
func (d DropIn) CheckEffective(root string) error {
	k, err := k3sconfig.Inspect(root)
	switch {
	case err != nil:
		return fmt.Errorf("read k3s's configuration: %w", err)
	case k.Endpoint != d.Endpoint:
		return fmt.Errorf("datastore-endpoint in %s overrides the one in %s: remove it", k.EndpointFrom, k.DropIn)
	case k.CAFile != d.CAFile || k.CertFile != d.CertFile || k.KeyFile != d.KeyFile:
		return fmt.Errorf("k3s has other datastore certificates than those in %s: remove datastore-cafile, "+
			"datastore-certfile and datastore-keyfile from its command line and its other drop-ins", k.DropIn)
	case k.Configured != k3sconfig.Tokens{Server: d.Token, Agent: d.AgentToken}:
		return fmt.Errorf("k3s has other tokens than those in %s: remove token, token-file, agent-token and "+
			"agent-token-file from its command line, its environment and its other configuration files", k.DropIn)
	}
	return nil
}
