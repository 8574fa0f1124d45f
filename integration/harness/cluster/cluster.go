// Package cluster runs two data nodes and a witness on this machine, as real processes that can be
// stopped, killed and frozen.
package cluster

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"google.golang.org/grpc"

	"kineshim/testkit/program"
)

// The nodes' names. A initializes the cluster and is the first primary.
const (
	A       = "a"
	B       = "b"
	Witness = "w"
)

var DataNodes = []string{A, B}

var Nodes = []string{A, B, Witness}

func Other(node string) string {
	if node == A {
		return B
	}
	return A
}

// Options describe how a cluster is created and run.
type Options struct {
	Binaries Binaries
	// Log receives the operations on the cluster. If it is nil, nothing is logged.
	Log *slog.Logger
	// JSONLogs makes the processes log JSON lines instead of text.
	JSONLogs bool
	// Engine is the engine of the data nodes; empty: the default one.
	Engine string
	// Names are the member names of a new cluster's nodes, if they aren't A, B and Witness. Files and
	// this package's methods use those three regardless. Not for clusters with a Network.
	Names map[string]string
	// Prefer holds ports to use if they are free, by node. 0 is any free one.
	Prefer map[string]Ports
	// Place puts each node on a host of its own. Nil: all are on loopback.
	Place Place
	// Certificates makes the etcd endpoints require the certificates that the cluster issues, as
	// new clusters' do. Without it they serve plain text.
	Certificates bool
	// Extra are lines to add to the nodes' configurations, by node.
	Extra map[string]string
	// Env is added to the environment of the nodes' processes, by node.
	Env map[string][]string
	// UnpacedScrubs makes requested scrubs read without pauses. On saturated cores, that can disarm
	// failover for a moment. Releases before 0.5.0 ignore it.
	UnpacedScrubs bool
	// AlwaysRewinds names a node that rewinds even if a clone would transfer less, as it does in a small
	// cluster. Tests name A, so that they cover both ways.
	AlwaysRewinds string
	// OnDisk makes NewTemp use /var/tmp, because /tmp may be in memory.
	OnDisk bool
	// Cgroups are the directories of the cgroups in which nodes run, by node.
	Cgroups map[string]string
	// Mounts are seen only by a node's own processes, by node. They need root.
	Mounts map[string][]Mount
	// Network makes the members join by tokens, and leaves their configurations to init and join.
	// The cluster then runs when New returns. Not for clusters with a Place.
	Network Network
	// RemoteWitness enrolls the witness as a remote one, which never dials. It needs Binaries.Shimctl.
	// The cluster then runs when New returns.
	RemoteWitness bool
	// InitFlags are added to kineshim init, such as --from. Only for clusters with a Network.
	InitFlags []string
	// AfterInit are binaries that nodes use once init has generated the tokens.
	AfterInit map[string]Binaries
}

// Place gives each node a network of its own, as on another machine, so that all use the same
// ports.
type Place interface {
	// Address is the node's IP address for the others.
	Address(node string) string
	// Enter moves the calling thread, and thus the commands that it starts, to the node's host. The
	// thread is locked to its goroutine and exits with it.
	Enter(node string) error
}

var placedPorts = Ports{Client: 2379, Peer: 2383, Raft: 2384, Postgres: 5433, HTTP: 8008}

// Cluster is a cluster in a directory. Several goroutines may use it, but each node must be changed
// by one at a time.
type Cluster struct {
	dir  string
	opts Options
	plan layout

	mu        sync.Mutex // guards what follows
	binaries  map[string]Binaries
	processes map[string]*program.Child
	control   map[string]*grpc.ClientConn
	struckAt  time.Time // when the first signals of the current fault had been sent; see Strike
}

// New creates a cluster in the directory, or opens the existing one, with its ports. It starts
// nothing. If this runs as root, PostgreSQL's OS user must be able to enter the directory. Its path
// must be short, because it holds sockets.
func New(ctx context.Context, dir string, opts Options) (*Cluster, error) {
	dir, err := filepath.Abs(dir)
	if err == nil {
		dir, err = filepath.EvalSymlinks(dir)
	}
	if err != nil {
		return nil, fmt.Errorf("new cluster: %w", err)
	}
	if opts.Log == nil {
		opts.Log = slog.New(slog.DiscardHandler)
	}
	c := &Cluster{dir: dir, opts: opts, binaries: map[string]Binaries{}, processes: map[string]*program.Child{},
		control: map[string]*grpc.ClientConn{}}
	for _, node := range Nodes {
		c.binaries[node] = opts.Binaries
	}
	resumed, err := c.plan.load(dir)
	if resumed {
		reserveAgain(c.plan.Ports)
	}
	switch {
	case err == nil && resumed && c.plan.Hosts == nil:
		err = c.writeConfigs()
	case err == nil && !resumed:
		err = c.create(ctx)
	}
	if err != nil {
		return nil, fmt.Errorf("new cluster: %w", err)
	}

	if opts.RemoteWitness && !resumed {
		if err := c.startWithRemoteWitness(ctx); err != nil {
			return nil, fmt.Errorf("new cluster: %w", errors.Join(err, c.Abandon()))
		}
	}
	return c, nil
}

// NewTemp is New in a directory of its own, which Destroy removes.
func NewTemp(ctx context.Context, opts Options) (*Cluster, error) {
	parent := "/tmp"
	if opts.OnDisk {
		parent = "/var/tmp"
	}
	dir, err := tempDir(parent, "kineshim-")
	if err != nil {
		return nil, err
	}
	c, err := New(ctx, dir, opts)
	if err != nil {
		return nil, errors.Join(err, os.RemoveAll(dir))
	}
	return c, nil
}

// Use makes the node run other binaries from its next start on.
func (c *Cluster) Use(node string, b Binaries) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.binaries[node] = b
}

func (c *Cluster) binary(node string) string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if isDataNode(node) {
		return c.binaries[node].Kineshim
	}
	return c.binaries[node].Raftwitness
}

// create assigns ports, configurations and identities to the nodes. It saves the layout last: a
// directory without it is incomplete.
func (c *Cluster) create(ctx context.Context) error {
	for _, node := range Nodes {
		left := filepath.Join(c.dir, node)
		if entries, err := os.ReadDir(left); err == nil && len(entries) > 0 {
			return fmt.Errorf("%s is left over from an incomplete cluster: remove a, b and w in %s (make clean removes run/)",
				left, c.dir)
		}
		if err := os.MkdirAll(left, 0o755); err != nil {
			return err
		}
	}
	if c.opts.Network != "" {
		if err := c.createByTokens(ctx); err != nil {
			return errors.Join(err, c.Abandon())
		}
		return c.plan.save(c.dir)
	}
	c.plan.Names = c.opts.Names
	if c.opts.Place != nil {
		if err := os.MkdirAll(c.LogDir(), 0o755); err != nil {
			return err
		}
		c.plan.Ports = map[string]Ports{A: placedPorts, B: placedPorts,
			Witness: {Raft: placedPorts.Raft, HTTP: placedPorts.HTTP}}
	} else {
		var err error
		if c.plan.Ports, err = choosePorts(c.opts.Prefer); err != nil {
			return err
		}
	}
	if err := c.writeConfigs(); err != nil {
		return err
	}
	enrolments, err := os.MkdirTemp(c.dir, "enrolments-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(enrolments)
	if _, err := c.run(ctx, A, "", "init", "--enrolments", enrolments); err != nil {
		return err
	}
	for _, node := range []string{B, Witness} {
		if err := c.Join(ctx, node, filepath.Join(enrolments, c.Name(node)+".json")); err != nil {
			return err
		}
	}
	return c.plan.save(c.dir)
}

// Name returns the node's member name, which the status and shimctl use.
func (c *Cluster) Name(node string) string { return cmp.Or(c.plan.Names[node], node) }

// Node returns the node that has the member name, or "".
func (c *Cluster) Node(name string) string {
	for _, node := range Nodes {
		if c.Name(node) == name {
			return node
		}
	}
	return ""
}

func (c *Cluster) Dir() string { return c.dir }

func (c *Cluster) DataDir(node string) string { return filepath.Join(c.dir, node) }

func (c *Cluster) SocketPath(node string) string { return filepath.Join(c.dir, node, "control.sock") }

// ClientURL is where the data node serves the etcd API, on the loopback of its host.
func (c *Cluster) ClientURL(node string) string {
	scheme := "http"
	if c.opts.Certificates {
		scheme = "https"
	}
	return fmt.Sprintf("%s://127.0.0.1:%d", scheme, c.plan.Ports[node].Client)
}

// HTTPURL is where the node answers load balancers and Prometheus, on the loopback of its host.
func (c *Cluster) HTTPURL(node string) string {
	return fmt.Sprintf("http://127.0.0.1:%d", c.plan.Ports[node].HTTP)
}

func (c *Cluster) Ports(node string) Ports { return c.plan.Ports[node] }

func (c *Cluster) ClientPort(node string) int { return c.plan.Ports[node].Client }

func (c *Cluster) pgdata(node string) string { return filepath.Join(c.dir, node, "pgdata") }

// StartAll starts the nodes that aren't running.
func (c *Cluster) StartAll(ctx context.Context) error {
	for _, node := range Nodes {
		if !c.Running(node) {
			if err := c.Start(ctx, node); err != nil {
				return err
			}
		}
	}
	return nil
}

// StopAll stops all nodes cleanly, and kills those that take too long. B can hand over with the
// witness, and A, without it, doesn't wait for B to return.
func (c *Cluster) StopAll(ctx context.Context) (err error) {
	for _, node := range []string{B, Witness, A} {
		if c.Running(node) {
			err = errors.Join(err, c.Stop(ctx, node))
		}
	}
	return err
}

// Destroy kills everything and removes the directory.
func (c *Cluster) Destroy() error { return errors.Join(c.Abandon(), os.RemoveAll(c.dir)) }

// Abandon kills everything and leaves the directory.
func (c *Cluster) Abandon() (err error) {
	for _, node := range Nodes {
		err = errors.Join(err, c.KillNode(node))
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, conn := range c.control {
		err = errors.Join(err, conn.Close())
	}
	clear(c.control)
	return err
}

func isDataNode(node string) bool { return slices.Contains(DataNodes, node) }
