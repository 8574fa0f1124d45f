package lab

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/netip"
	"os"
	"strings"
	"sync/atomic"

	"google.golang.org/grpc"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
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

// diskSizes are those of the hosts' disks, which are sparse files: unwritten blocks use no space.
// PostgreSQL's WAL alone may grow to 1 GB.
var diskSizes = map[string]int64{cluster.A: 3 << 30, cluster.B: 3 << 30, cluster.Witness: 64 << 20}

// largeDiskBytes are enough that the engine doesn't throttle its work for lack of space.
const largeDiskBytes = 10 << 30

// Rig is a running cluster with clients, each node on a host of its own or all on loopback. One
// goroutine at a time may use it, except for the methods of the cluster.
type Rig struct {
	*cluster.Cluster
	// Net has the hosts and their disks. It is nil on loopback.
	Net *testnet.Network
	// Clients connect to a data node from its own host, as the k3s there does, or to VIP from the
	// host Client.
	Clients clusterload.Clients

	options Options
	report  reportLog
	// alarms is the file with the alarms, of which alarmsRead bytes have been checked.
	alarms     string
	alarmsRead int
}

// Change customizes how a cluster is created. dir is a directory that all users may enter.
type Change func(ctx context.Context, dir string, o *cluster.Options) error

// Settings adds lines to the configuration of both data nodes.
func Settings(lines string) Change {
	return func(_ context.Context, _ string, o *cluster.Options) error {
		o.Extra = map[string]string{cluster.A: lines, cluster.B: lines}
		return nil
	}
}

// NewRig creates and starts a cluster: on hosts of its own and with virtual addresses, or on
// loopback.
func NewRig(ctx context.Context, options Options, change Change) (*Rig, error) {
	r := &Rig{Clients: clusterload.Clients{}, options: options}
	o := cluster.Options{Binaries: options.Binaries, Engine: options.Engine, JSONLogs: true, AlwaysRewinds: cluster.A,
		Log: slog.New(slog.NewTextHandler(&r.report, nil))}
	create := r.createOnHosts
	if options.Loopback {
		create = r.createOnLoopback
	}
	err := create(ctx, o, change)
	if err == nil {
		err = r.start(ctx)
	}
	if err != nil {
		return nil, errors.Join(err, r.Close())
	}
	return r, nil
}

func (r *Rig) createOnHosts(ctx context.Context, o cluster.Options, change Change) (err error) {
	if r.Net, err = testnet.New(cluster.A, cluster.B, cluster.Witness, Client, foreign); err != nil {
		return err
	}
	for node, size := range diskSizes {
		if r.options.largeDisks && node != cluster.Witness {
			size = largeDiskBytes
		}
		if _, err := r.Net.AddDisk(node, size); err != nil {
			return err
		}
	}
	o.Place = r.Net
	if err := errors.Join(change(ctx, r.Net.Dir(), &o), r.addAlarms(&o)); err != nil {
		return err
	}
	for _, node := range cluster.DataNodes {
		if !strings.Contains(o.Extra[node], "vips:") {
			o.Extra[node] += vipSettings
		}
	}
	r.Cluster, err = cluster.New(ctx, r.Net.Dir(), o)
	return err
}

// createOnLoopback passes no directory to change.
func (r *Rig) createOnLoopback(ctx context.Context, o cluster.Options, change Change) (err error) {
	if err := errors.Join(change(ctx, "", &o), r.addAlarms(&o)); err != nil {
		return err
	}
	if r.Cluster, err = cluster.NewTemp(ctx, o); err != nil {
		return err
	}
	return os.Mkdir(r.LogDir(), 0o755)
}

// start creates the clients and starts the nodes.
func (r *Rig) start(ctx context.Context) error {
	for _, endpoint := range []string{VIP, cluster.A, cluster.B} {
		if endpoint == VIP && r.onLoopback() {
			continue
		}
		client, err := audit.DialAll([]string{"http://" + r.Target(endpoint)}, r.Dialer(endpoint))
		if err != nil {
			return err
		}
		r.Clients[endpoint] = client
	}
	return r.StartAll(ctx)
}

func (r *Rig) onLoopback() bool { return r.options.Loopback }

// Target is the host:port of an endpoint, a data node's name or VIP, for its clients.
func (r *Rig) Target(endpoint string) string {
	if endpoint == VIP {
		return netip.AddrPortFrom(VIPs[0], vipPort).String()
	}
	return fmt.Sprintf("127.0.0.1:%d", r.ClientPort(endpoint))
}

// Dialer connects from the host of the endpoint's clients.
func (r *Rig) Dialer(endpoint string) grpc.DialOption {
	host := endpoint
	if endpoint == VIP {
		host = Client
	}
	return grpc.WithContextDialer(func(ctx context.Context, address string) (net.Conn, error) {
		if r.onLoopback() {
			return new(net.Dialer).DialContext(ctx, "tcp", address)
		}
		return r.Net.Dial(ctx, host, address)
	})
}

// cutPower cuts a host's power: its link goes down, its processes die, and what wasn't flushed to
// disk is lost. On loopback, only the processes die.
func (r *Rig) cutPower(host string) error {
	if r.onLoopback() {
		return r.KillNode(host)
	}
	if err := errors.Join(r.Net.SetPort(host, false), r.Net.Disk(host).Break()); err != nil {
		return err
	}
	return r.KillNode(host)
}

// restorePower restores a host's disk and link. It starts nothing.
func (r *Rig) restorePower(host string) error {
	if r.onLoopback() {
		return nil
	}
	return errors.Join(r.Net.Disk(host).Remount(), r.Net.SetPort(host, true))
}

func (r *Rig) Close() error {
	defer os.Remove(r.alarms)
	err := r.Clients.Close()
	switch {
	case r.Cluster == nil:
	case r.onLoopback():
		err = errors.Join(err, r.Destroy())
	default:
		err = errors.Join(err, r.Abandon())
	}
	if r.Net != nil {
		err = errors.Join(err, r.Net.Close())
	}
	return err
}

// reportLog forwards the cluster package's log to the report of the current trial.
type reportLog struct{ atomic.Pointer[report] }

// Write takes a line in slog's text format, and keeps what follows the level.
func (l *reportLog) Write(p []byte) (int, error) {
	if to := l.Load(); to != nil {
		if _, text, ok := strings.Cut(string(p), " msg="); ok {
			to.Logf("(%s)", strings.TrimSpace(text))
		}
	}
	return len(p), nil
}
