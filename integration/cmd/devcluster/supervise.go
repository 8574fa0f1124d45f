package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/pki/clientcerts"
	"kineshim/proto"
	"kineshim/testkit/wait"
)

// lookEvery is how often the nodes' status is requested.
const lookEvery = 200 * time.Millisecond

// armedWithin is how long a cluster may take to become armed before the user gets a hint where to
// look.
const armedWithin = time.Minute

// supervise starts the nodes, restarts those that exit, and prints changes until ctx is canceled.
func supervise(ctx context.Context, c *cluster.Cluster, d *display, restartAfter time.Duration) error {
	if err := c.StartAll(ctx); err != nil {
		return err
	}
	var wg sync.WaitGroup
	defer wg.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	for _, node := range cluster.Nodes {
		wg.Go(func() { keepRunning(ctx, c, d, node, restartAfter) })
	}
	d.begun = time.Now()
	for ; ctx.Err() == nil; wait.For(ctx, lookEvery) {
		d.look(ctx)
	}
	return nil
}

// keepRunning does what systemd's Restart=always does.
func keepRunning(ctx context.Context, c *cluster.Cluster, d *display, node string, after time.Duration) {
	for {
		select {
		case <-ctx.Done():
			return
		case <-c.Exited(node):
		}
		if ctx.Err() != nil {
			return
		}
		d.say("%s exited; restarting it in %s (log: %s)", d.c.Name(node), after, d.path(node, "log"))
		if !wait.For(ctx, after) {
			return
		}
		if err := c.Start(ctx, node); err != nil && !errors.Is(err, context.Canceled) {
			d.say("%v", err)
		}
	}
}

// display prints the cluster's state for the user.
type display struct {
	c   *cluster.Cluster
	dir string // as the user gave it
	k3s bool

	mu  sync.Mutex // guards out
	out io.Writer

	// The following fields belong to supervise's goroutine.
	begun  time.Time
	last   string
	armed  bool // has been armed at least once
	hinted bool
}

func (d *display) say(format string, args ...any) {
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, time.Now().Format("15:04:05.000")+"  "+format+"\n", args...)
}

// path returns a file of the cluster as the user would name it.
func (d *display) path(elem ...string) string {
	return filepath.Join(append([]string{d.dir}, elem...)...)
}

// look requests the nodes' status and shows what has changed.
func (d *display) look(ctx context.Context) {
	s := d.ask(ctx)
	if ctx.Err() != nil {
		return
	}
	if text := d.describe(s); text != d.last {
		d.last = text
		d.say("%s", text)
		if armed(s) {
			d.printArmed(s)
		}
	}
	if !d.armed && !d.hinted && time.Since(d.begun) > armedWithin {
		d.hinted = true
		d.say("not armed after %s: see %s and %s", armedWithin, d.path(cluster.A, "log"), d.path(cluster.B, "log"))
	}
}

// ask returns the status, preferably that of the node that serves.
func (d *display) ask(ctx context.Context) *proto.StatusResponse {
	var any *proto.StatusResponse
	for _, node := range cluster.DataNodes {
		if !d.c.Running(node) {
			continue
		}
		s, err := d.c.Status(ctx, node)
		if err != nil {
			continue
		}
		if cluster.Self(s).GetGateOpen() {
			return s
		}
		if any == nil || s.GetEpoch() > any.GetEpoch() {
			any = s
		}
	}
	return any
}

// armed reports whether the other node would replace the primary. For a moment after the primary
// has been killed, the standby still reports an armed cluster.
func armed(s *proto.StatusResponse) bool {
	return s.GetArmed() && cluster.Self(s).GetGateOpen()
}

// describe summarizes the cluster in one line. It leaves out details that aren't worth a new line
// when they change.
func (d *display) describe(s *proto.StatusResponse) string {
	switch {
	case s == nil:
		return "no data node is responding yet"
	case s.GetPrimary() == "":
		return "there is no primary yet"
	case !cluster.Self(s).GetGateOpen():
		return fmt.Sprintf("epoch %d: the datastore is unavailable; the primary is %s%s",
			s.GetEpoch(), s.GetPrimary(), work(s))
	case armed(s):
		return fmt.Sprintf("epoch %d: %s is the primary, %s is in sync, automatic failover is ARMED",
			s.GetEpoch(), s.GetPrimary(), d.c.Name(cluster.Other(d.c.Node(s.GetPrimary()))))
	}
	return fmt.Sprintf("epoch %d: %s is the primary, failover is not armed (%s)%s",
		s.GetEpoch(), s.GetPrimary(), s.GetMode(), work(s))
}

// work describes the long-running operations in progress on any node.
func work(s *proto.StatusResponse) string {
	var out []string
	for _, n := range s.GetNodes() {
		if p := n.GetState().GetProgress(); p.GetWhat() != "" {
			out = append(out, n.GetName()+": "+p.GetWhat())
		}
	}
	if len(out) == 0 {
		return ""
	}
	return "; " + strings.Join(out, ", ")
}

func (d *display) printArmed(s *proto.StatusResponse) {
	if !d.armed {
		d.armed = true
		d.printUsage()
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, "          to kill the primary, kineshim and PostgreSQL:  kill -9 %s\n",
		strings.Trim(fmt.Sprint(d.c.PIDs(d.c.Node(s.GetPrimary()))), "[]"))
}

// kv returns the command for reading and writing keys. It finds the certificate by itself if the
// cluster is in its usual place.
func (d *display) kv() string {
	if d.dir == usualDir {
		return "bin/kv"
	}
	return "bin/kv --certificates " + string(clientcerts.In(d.path(cluster.A)))
}

func (d *display) printUsage() {
	shown := clientcerts.In(d.path(cluster.A))
	d.mu.Lock()
	defer d.mu.Unlock()
	fmt.Fprintf(d.out, `
The cluster runs in %[1]s. Both nodes accept requests, whichever is the primary:
    %[11]s  %[2]s
    %[12]s  %[3]s
Try it:
    %[7]s --endpoint %[2]s put /demo/greeting hello
    %[7]s --endpoint %[3]s get /demo/greeting
    %[7]s --endpoint %[3]s watch /demo/
    etcdctl --endpoints %[2]s --cacert %[8]s --cert %[9]s --key %[10]s get /demo/greeting    # if you have it
    bin/shimctl --socket %[4]s --socket %[5]s status --watch
    curl %[6]s/primary                             # a load balancer's health check; for Prometheus: /metrics
Watch it in a browser: %[6]s/status
`, d.dir, d.c.ClientURL(cluster.A), d.c.ClientURL(cluster.B),
		d.path(cluster.A, "control.sock"), d.path(cluster.B, "control.sock"), d.c.HTTPURL(cluster.A),
		d.kv(), shown.CA(), shown.Cert(), shown.Key(), d.c.Name(cluster.A), d.c.Name(cluster.B))
	if d.k3s {
		fmt.Fprintf(d.out, `Run a Kubernetes server on it, as root:
    %s
`, clientcerts.In(d.c.DataDir(cluster.A)).K3sCommand(d.c.ClientURL(cluster.A)))
	}
	fmt.Fprintf(d.out, `Kill a node and watch here; it restarts after a few seconds. Ctrl-C stops everything.

`)
}
