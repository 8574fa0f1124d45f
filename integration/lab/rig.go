package lab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"kineshim/integration/audit"
	"kineshim/integration/cluster"
	"kineshim/integration/clusterload"
	"kineshim/integration/lab/testnet"
)

const (
	// Client is a host with only clients.
	Client = "c"
	// foreign is a host outside the cluster.
	foreign = "f"
	// VIP is the name of the endpoint at a rig's first virtual address.
	VIP = "vip"
)

// diskSizes are those of the hosts' disks, which are sparse files: what isn't written takes no
// room. PostgreSQL's WAL alone may grow to 1 GB.
var diskSizes = map[string]int64{cluster.A: 3 << 30, cluster.B: 3 << 30, cluster.Witness: 64 << 20}

// Rig is a running cluster with clients, each node on a host of its own. One goroutine at a time
// may use it, except for the methods of the cluster.
type Rig struct {
	*cluster.Cluster
	// Net has the hosts and their disks.
	Net *testnet.Network
	// Clients ask a data node from its own host, as the k3s there does, or VIP from the host
	// Client.
	Clients clusterload.Clients

	binaries cluster.Binaries
	story    storyLog
}

// Change changes how a cluster is made. dir is a directory that all users may enter.
type Change func(ctx context.Context, dir string, o *cluster.Options) error

// Settings adds lines to the configuration of both data nodes.
func Settings(lines string) Change {
	return func(_ context.Context, _ string, o *cluster.Options) error {
		o.Extra = map[string]string{cluster.A: lines, cluster.B: lines}
		return nil
	}
}

// NewRig makes the hosts, founds a cluster with virtual addresses on them, and starts it.
func NewRig(ctx context.Context, binaries cluster.Binaries, change Change) (*Rig, error) {
	net, err := testnet.New(cluster.A, cluster.B, cluster.Witness, Client, foreign)
	if err != nil {
		return nil, err
	}
	r := &Rig{Net: net, Clients: clusterload.Clients{}, binaries: binaries}
	if err := r.build(ctx, change); err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Rig) build(ctx context.Context, change Change) error {
	for node, size := range diskSizes {
		if _, err := r.Net.AddDisk(node, size); err != nil {
			return err
		}
	}
	o := cluster.Options{Binaries: r.binaries, JSONLogs: true, Log: slog.New(slog.NewTextHandler(&r.story, nil)), Place: r.Net}
	if err := change(ctx, r.Net.Dir(), &o); err != nil {
		return err
	}
	for _, node := range cluster.DataNodes {
		if !strings.Contains(o.Extra[node], "vips:") {
			o.Extra[node] += vipSettings
		}
	}
	var err error
	if r.Cluster, err = cluster.New(ctx, r.Net.Dir(), o); err != nil {
		return err
	}
	for _, endpoint := range []string{VIP, cluster.A, cluster.B} {
		if r.Clients[endpoint], err = audit.DialAll([]string{"http://" + r.Target(endpoint)}, r.Dialer(endpoint)); err != nil {
			return err
		}
	}
	return r.StartAll(ctx)
}

// Target is the host:port of an endpoint, a data node's name or VIP, for its clients.
func (r *Rig) Target(endpoint string) string {
	if endpoint == VIP {
		return netip.AddrPortFrom(VIPs[0], vipPort).String()
	}
	return fmt.Sprintf("127.0.0.1:%d", r.ClientPort(endpoint))
}

// Dialer makes connections from where the endpoint's clients are.
func (r *Rig) Dialer(endpoint string) grpc.DialOption {
	host := endpoint
	if endpoint == VIP {
		host = Client
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) { return r.Net.Dial(ctx, host, address) })
}

// cutPower takes a host's power away: its link goes down, its processes die, and what wasn't
// flushed to disk is lost.
func (r *Rig) cutPower(host string) error {
	if err := errors.Join(r.Net.SetPort(host, false), r.Net.Disk(host).Break()); err != nil {
		return err
	}
	return r.KillNode(host)
}

// restorePower gives a host its disk and its link back. It starts nothing.
func (r *Rig) restorePower(host string) error {
	return errors.Join(r.Net.Disk(host).Remount(), r.Net.SetPort(host, true))
}

func (r *Rig) Close() error {
	err := r.Clients.Close()
	if r.Cluster != nil {
		err = errors.Join(err, r.Abandon())
	}
	return errors.Join(err, r.Net.Close())
}

// storyLog passes what the cluster package logs on to the story of the present trial.
type storyLog struct{ atomic.Pointer[story] }

// Write takes a line in slog's text format, and keeps what follows the level.
func (l *storyLog) Write(p []byte) (int, error) {
	if to := l.Load(); to != nil {
		if _, text, ok := strings.Cut(string(p), " msg="); ok {
			to.Tell("(%s)", strings.TrimSpace(text))
		}
	}
	return len(p), nil
}
