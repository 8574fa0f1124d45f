package cluster

import (
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strings"

	"kineshim/internal/fsutil"
	"kineshim/testkit/testenv"
)

// Ports of a node are on 127.0.0.1, unless the node has a host of its own. A witness has only Raft
// and HTTP.
type Ports struct {
	Client   int `json:"client,omitempty"`
	Raft     int `json:"raft"`
	Peer     int `json:"peer,omitempty"`
	Postgres int `json:"postgres,omitempty"`
	// HTTP is for load balancers and Prometheus; 0 in clusters that were created without it.
	HTTP int `json:"http,omitempty"`
}

// layout is what must not change when a cluster is resumed.
type layout struct {
	Ports map[string]Ports `json:"ports"`
	// Names are the member names that differ from those of the directories.
	Names map[string]string `json:"names,omitempty"`
	// Hosts are the members' addresses if they have joined by tokens.
	Hosts map[string]string `json:"hosts,omitempty"`
}

const layoutFile = "cluster.json"

func (l *layout) load(dir string) (bool, error) {
	b, err := os.ReadFile(filepath.Join(dir, layoutFile))
	if errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	if err := json.Unmarshal(b, l); err != nil {
		return false, fmt.Errorf("read %s: %w", layoutFile, err)
	}
	for _, node := range Nodes {
		if l.Ports[node].Raft == 0 {
			return false, fmt.Errorf("read %s: no ports for node %s", layoutFile, node)
		}
	}
	return true, nil
}

func (l *layout) save(dir string) error {
	b, err := json.MarshalIndent(l, "", "  ")
	if err != nil {
		return err
	}
	return fsutil.Replace(filepath.Join(dir, layoutFile), append(b, '\n'), 0o644, -1, -1, true)
}

// choosePorts reserves ports for all members.
func choosePorts(prefer map[string]Ports) (map[string]Ports, error) {
	var errs error
	take := func(wanted int) int {
		port, err := testenv.ReservePort(wanted)
		errs = errors.Join(errs, err)
		return port
	}
	out := map[string]Ports{}
	for _, node := range Nodes {
		p := Ports{Raft: take(prefer[node].Raft), HTTP: take(prefer[node].HTTP)}
		if isDataNode(node) {
			p.Client, p.Peer, p.Postgres = take(prefer[node].Client), take(prefer[node].Peer), take(prefer[node].Postgres)
		}
		out[node] = p
	}
	return out, errs
}

func (c *Cluster) configPath(node string) string { return filepath.Join(c.dir, node+".yaml") }

// host is the node's address for the others.
func (c *Cluster) host(node string) string {
	if c.opts.Place == nil {
		return "127.0.0.1"
	}
	return c.opts.Place.Address(node)
}

func (c *Cluster) writeConfigs() error {
	for _, node := range Nodes {
		if err := os.WriteFile(c.configPath(node), []byte(c.config(node)), 0o644); err != nil {
			return err
		}
	}
	return nil
}

const acceptPlainText = "accept_plain_text: true"

// ChangeRelease is Use for an operator who follows the steps of the changelog.
func (c *Cluster) ChangeRelease(node string, b Binaries) error {
	c.Use(node, b)
	if !isDataNode(node) || c.opts.Certificates {
		return nil
	}
	text, err := os.ReadFile(c.configPath(node))
	if errors.Is(err, fs.ErrNotExist) { // join will write it
		return nil
	}
	if err != nil {
		return err
	}

	config := string(text)
	switch {
	case b.RejectsPlainTextKey:
		config = WithoutPlainTextKey(config)
	case !strings.Contains(config, "\naccept_plain_text:"):
		config += acceptPlainText + "\n"
	}
	return os.WriteFile(c.configPath(node), []byte(config), 0o644)
}

// WithoutPlainTextKey returns a configuration without the line that ChangeRelease may add or remove.
func WithoutPlainTextKey(config string) string {
	return strings.Replace(config, "\n"+acceptPlainText+"\n", "\n", 1)
}

// config is the node's configuration.
func (c *Cluster) config(node string) string {
	var b strings.Builder
	line := func(format string, args ...any) { fmt.Fprintf(&b, format+"\n", args...) }
	line("node: %s\ndata_dir: %s", c.Name(node), c.DataDir(node))
	own := c.plan.Ports[node]
	if !isDataNode(node) {
		line("listen: %s:%d", c.host(node), own.Raft)
	} else {
		line("client_listen: 127.0.0.1:%d", own.Client)
		if c.opts.Certificates {
			line("accept_plain_text: false")
		} else if !c.opts.Binaries.RejectsPlainTextKey {
			line(acceptPlainText)
		}
		line("members:")
		for _, other := range Nodes {
			host, p := c.host(other), c.plan.Ports[other]
			line("  %s:\n    raft: %s:%d", c.Name(other), host, p.Raft)
			if isDataNode(other) {
				line("    peer: %s:%d\n    postgres: %s:%d", host, p.Peer, host, p.Postgres)
			}
		}
		if c.opts.Engine != "" {
			line("engine: %s", c.opts.Engine)
		}
	}
	if own.HTTP != 0 {
		line("http_listen: 127.0.0.1:%d", own.HTTP)
	}
	format := "text"
	if c.opts.JSONLogs {
		format = "json"
	}
	line("log: {level: info, format: %s}\n%s", format, c.opts.Extra[node])
	return b.String()
}

// CheckPorts returns an error if another process uses one of the cluster's ports. Call it before
// the nodes start.
func (c *Cluster) CheckPorts() error {
	if c.opts.Place != nil || c.plan.Hosts != nil {
		return nil
	}
	var errs []error
	for _, node := range Nodes {
		p := c.plan.Ports[node]
		for _, port := range []int{p.Client, p.Raft, p.Peer, p.Postgres, p.HTTP} {
			if port == 0 {
				continue
			}
			l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
			if err != nil {
				errs = append(errs, fmt.Errorf("%s: %w", c.Name(node), err))
				continue
			}
			l.Close()
		}
	}
	return errors.Join(errs...)
}

// reserveAgain reserves the ports of a cluster that is resumed. If a port is taken, either this
// process already holds it, or the node that needs it reports the error.
func reserveAgain(ports map[string]Ports) {
	for _, p := range ports {
		for _, port := range []int{p.Raft, p.HTTP, p.Client, p.Peer, p.Postgres} {
			if port != 0 {
				_ = testenv.Reserve(port)
			}
		}
	}
}
