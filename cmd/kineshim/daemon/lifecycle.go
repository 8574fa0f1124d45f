package daemon

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/internal/service"
	"kineshim/internal/version"
	"kineshim/raftwitness"
	"kineshim/raftwitness/transport"
)

// component is a part of a node that is started and stopped.
type component struct {
	name string
	// start returns a function that stops the component, or nil.
	start func(context.Context) (stop func() error, err error)
}

// components returns all components in their order of start. They stop in reverse order, so that
// none runs after another one that it depends on.
func (n *node) components() []component {
	return []component{
		{"scheduling priority", n.startPriority}, // first, because everything started later inherits it
		{"own addresses", n.awaitOwnAddresses},
		{"Raft port", n.startRaftPort},
		{"deathwatch", n.startDeathwatch},
		{"voter", n.startVoter},
		{"host addresses", n.task(n.refreshHosts)},
		{"liveness check of the voter", n.task(func(ctx context.Context) error { return n.liveness.watchRaft(ctx, n.raft.CheckLiveness) })},
		{"interrupted joins", n.startInterruptedJoins},
		{"agent and etcd endpoint", n.startEndpoint},
		{"servers", n.startServers},
		{"remote operators", n.onceFree(n.startRemoteControl)},
		{"replication port", n.startReplication}, // must run for as long as PostgreSQL
		{"WAL size limit", n.task(n.pg.LimitWAL)},
		{"copy of the keys", n.startReplica},
		{"health pages and metrics", n.onceFree(n.startMonitor)}, // they report a node that is shutting down
		{"virtual addresses", n.startVIPs},
		{"balancer of the Kubernetes API", n.onceFree(n.startBalancer)},
		{"applications' connections", n.onceFree(n.startApplications)},
		{"client addresses of the other node", n.task(func(ctx context.Context) error { return n.peerClients.Run(ctx) })},
		{"renewal of certificates", n.task(n.renewCertificates)},
		{"renewal of the certificate authority", n.task(n.followAuthority)},
		{"connections of an old certificate authority", n.task(n.reconnect)},
		{"line in systemctl status", n.task(n.reportStatus)},
		{"agent's decisions", n.task(func(ctx context.Context) error { return n.agent.Run(ctx) })},
		{"alarms", n.startAlarms},
	}
}

// run starts all components, and stops them when ctx ends or one of them fails.
func (n *node) run(ctx context.Context) error {
	ctx, n.fail = context.WithCancelCause(ctx)
	defer n.fail(nil)
	// Log this first, so that a reader can tell this process's messages from older ones.
	n.log.Info("starting kineshim", "node", n.cfg.Name, "server", n.id.ServerID, "cluster", n.id.ClusterID, "version", version.Version)
	var stops []func() error
	var err error
	for _, p := range n.components() {
		var stop func() error
		if stop, err = p.start(ctx); err != nil {
			break
		}
		if stop != nil {
			stops = append(stops, stop)
		}
	}
	if err == nil {
		n.log.Info("kineshim is running", "node", n.cfg.Name, "client", clientURLs(n.cfg), "control", n.cfg.ControlSocket)
		n.systemd.Ready()
		<-ctx.Done()
		err = n.shutDown(ctx)
	} else if errors.Is(err, context.Canceled) && errors.Is(context.Cause(ctx), context.Canceled) {
		err = nil // stopped while waiting for DNS
	}
	for _, stop := range slices.Backward(stops) {
		n.outcome = err
		err = errors.Join(err, stop())
	}
	return err
}

// shutDown hands over a primary's role, unless the node has failed. It returns the failure, or nil
// for a regular stop.
func (n *node) shutDown(ctx context.Context) error {
	n.stopping.Store(true)
	n.systemd.ExtendWatchdog(stopTimeout)
	cause := context.Cause(ctx)
	if !errors.Is(cause, context.Canceled) {
		return cause
	}
	n.log.Info("stopping")
	n.systemd.Stopping(stopTimeout)
	leave, cancel := context.WithTimeout(context.WithoutCancel(ctx), leaveTimeout)
	defer cancel()
	n.agent.Leave(leave)
	n.retireServers()
	return nil
}

// task returns the start function of a component that is a single function, which runs until its
// context ends.
func (n *node) task(f func(context.Context) error) func(context.Context) (func() error, error) {
	return func(context.Context) (func() error, error) { return n.background(f), nil }
}

// background runs f until stop is called. stop returns f's error. If f returns before that, the
// node shuts down.
func (n *node) background(f func(context.Context) error) (stop func() error) {
	ctx, cancel := context.WithCancel(context.Background())
	done := make(chan error, 1)
	go func() {
		err := f(ctx)
		if ctx.Err() == nil {
			n.fail(errors.Join(errors.New("a component has stopped unexpectedly"), err))
		}
		done <- err
	}()
	return func() error {
		cancel()
		return <-done
	}
}

// portAgain is the pause between attempts to listen on a port that is taken.
const portAgain = 5 * time.Second

// onceFree wraps a start function so that a port in use, an address that this machine doesn't have
// yet, or an unknown name doesn't keep the node from starting. It retries until it succeeds. The
// datastore must not depend on a port that it can do without: an update may occupy that on both
// servers.
func (n *node) onceFree(start func(context.Context) (func() error, error)) func(context.Context) (func() error, error) {
	return func(ctx context.Context) (stop func() error, err error) {
		stop, err = start(ctx)
		_, unresolved := errors.AsType[*net.DNSError](err)
		if !unresolved && !errors.Is(err, unix.EADDRINUSE) && !errors.Is(err, unix.EADDRNOTAVAIL) {
			return stop, err
		}
		n.log.Error("can't listen: trying again until the port is free", "error", err, "retryAfter", portAgain)
		return n.background(func(ctx context.Context) error {
			for {
				select {
				case <-ctx.Done():
					return nil
				case <-time.After(portAgain):
				}
				stop, err := start(ctx)
				if err != nil {
					n.log.Debug("still can't listen", "error", err)
					continue
				}
				n.log.Info("the port is free: listening")
				<-ctx.Done()
				return stop()
			}
		}), nil
	}
}

func (n *node) startPriority(context.Context) (stop func() error, err error) {
	if !service.RaisePriority(n.log) {
		return nil, nil
	}
	return n.background(func(ctx context.Context) error { service.KeepPriority(ctx, n.log); return nil }), nil
}

func (n *node) startRaftPort(ctx context.Context) (stop func() error, err error) {
	ln, err := n.hosts.Listen(ctx, n.cfg.Self().Raft, transport.Listen)
	if err != nil {
		return nil, fmt.Errorf("members.%s.raft: %w", n.cfg.Name, err)
	}
	n.listener = transport.NewListener(ln, n.log)
	return func() error { n.listener.Close(); return nil }, nil
}

// startDeathwatch starts the deathwatch of this process. After a failure it isn't stopped: it
// notifies the other members as soon as this process has ended.
func (n *node) startDeathwatch(context.Context) (stop func() error, err error) {
	n.deathwatch = newDeathwatch(n.cfg, n.id, n.log)
	end := n.background(n.deathwatch.Run)
	return func() error {
		if n.outcome != nil && !errors.Is(n.outcome, errRestartNode) {
			return nil
		}
		return end()
	}, nil
}

func (n *node) startVoter(context.Context) (stop func() error, err error) {
	n.alarms = n.newTeller()
	n.raft, err = raftwitness.Open(raftwitness.Config{
		Dir: n.id.LogDir(n.cfg.DataDir, filepath.Join(n.cfg.DataDir, "raft")), Identity: n.id, Credentials: n.certs.credentials,
		Certify: n.certs.signMemberRequest, Listener: n.listener, Log: n.log,
		Address: func(name string) string { return n.cfg.Members[name].Raft }, OnLead: n.deathwatch.Leads,
		Alarms: n.alarms.Answer, Dial: n.hosts.DialTimeout,
	})
	if err != nil {
		return nil, err
	}
	return n.background(n.raft.Run), nil
}

// startInterruptedJoins serves members whose join was interrupted. The node also works without it.
func (n *node) startInterruptedJoins(ctx context.Context) (stop func() error, err error) {
	if err := n.resumeJoins(ctx, n.listener); err != nil {
		n.log.Warn("can't resume interrupted joins", "error", err)
	}
	return nil, nil
}

// startEndpoint creates the agent and the etcd endpoint, and connects to the other data node.
func (n *node) startEndpoint(context.Context) (stop func() error, err error) {
	peer, err := n.dialPeer()
	if err != nil {
		return nil, err
	}
	n.peer = peer
	if err := n.buildEndpoint(peer); err != nil {
		return nil, errors.Join(err, peer.Close())
	}
	return func() error { n.endpoint.Close(); peer.Close(); return nil }, nil
}

func (n *node) startServers(context.Context) (stop func() error, err error) {
	if err := n.startGRPCServers(); err != nil {
		return nil, err
	}
	return func() error { n.stopServers(); return nil }, nil
}

func (n *node) startReplica(context.Context) (stop func() error, err error) {
	if n.replica == nil {
		return nil, nil
	}
	end := n.background(n.replica.Run)
	return func() error {
		err := end()
		n.replica.Close()
		return err
	}, nil
}

func (n *node) startVIPs(context.Context) (stop func() error, err error) {
	if n.vips == nil {
		return nil, nil
	}
	end := n.background(n.vips.Run)
	return func() error {
		err := end()
		n.kernel.Close()
		return err
	}, nil
}
