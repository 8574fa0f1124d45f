// Command devcluster runs a cluster of two data nodes and a witness on this machine, for trying
// things out. It creates the cluster, or resumes the one in the directory, waits until automatic
// failover is armed, explains how to use it, and restarts whatever is killed.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgexec"
	"kineshim/testkit/program"
)

func main() { program.Main("devcluster", run) }

// preferred are the ports that people expect.
var preferred = map[string]cluster.Ports{
	cluster.A:       {Client: 2379, Raft: 2384, Peer: 2383, Postgres: 5433, HTTP: 8008},
	cluster.B:       {Client: 22379, Raft: 22384, Peer: 22383, Postgres: 25433, HTTP: 28008},
	cluster.Witness: {Raft: 32384, HTTP: 38008},
}

// names are the member names of a new cluster. An existing one keeps the names it has.
var names = map[string]string{cluster.A: "node1", cluster.B: "node2", cluster.Witness: "witness"}

// usualDir is the default directory of the cluster. kv looks there.
const usualDir = "run"

// stopWithin is the timeout for a clean stop of all processes. After it, or on a second Ctrl-C,
// everything is killed.
const stopWithin = 60 * time.Second

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("devcluster", flag.ContinueOnError)
	dir := flags.String("dir", usualDir, "the cluster's directory")
	k3s := flags.Bool("k3s", false, "print the command line of a k3s server that uses the cluster")
	restart := flags.Duration("restart-after", 3*time.Second, "how long to wait before restarting a killed node")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if _, err := pgexec.FindPrograms(ctx, "", *dir); err != nil {
		return fmt.Errorf("%w\nTo install PostgreSQL, use `make run` or scripts/setup.sh", err)
	}
	place, err := prepareDir(*dir, out)
	if err != nil {
		return err
	}
	unlock, err := lock(place)
	if err != nil {
		return err
	}
	defer unlock()
	binaries, cleanup, err := findBinaries(ctx)
	if err != nil {
		return err
	}
	defer cleanup()

	c, err := open(ctx, place, binaries, out)
	if err != nil {
		return err
	}
	d := &display{c: c, dir: *dir, out: out, k3s: *k3s}
	return errors.Join(supervise(ctx, c, d, *restart), shutDown(c, d))
}

func open(ctx context.Context, place string, binaries cluster.Binaries, out io.Writer) (*cluster.Cluster, error) {
	c, err := cluster.New(ctx, place,
		cluster.Options{Binaries: binaries, Names: names, Prefer: preferred, Certificates: true})
	if err != nil {
		return nil, err
	}
	if err := c.CheckPorts(); err != nil {
		return nil, fmt.Errorf("%w\nThe cluster keeps its ports. "+
			"Stop what uses them, or remove the cluster with `make clean`", err)
	}
	for _, node := range cluster.DataNodes {
		if want := preferred[node].Client; c.ClientPort(node) != want {
			fmt.Fprintf(out, "Port %d was in use when the cluster was created: %s listens on %d.\n",
				want, c.Name(node), c.ClientPort(node))
		}
	}
	return c, nil
}

func shutDown(c *cluster.Cluster, d *display) error {
	ctx, cancel := context.WithTimeout(context.Background(), stopWithin)
	defer cancel()
	d.say("stopping")
	err := c.StopAll(ctx)
	err = errors.Join(err, c.Abandon())
	if err == nil {
		d.say("stopped; `make run` starts it again, `make clean` removes it")
	}
	return err
}

// findBinaries uses the binaries next to this one, where `make build` puts them, or builds them.
func findBinaries(ctx context.Context) (cluster.Binaries, func(), error) {
	if self, err := os.Executable(); err == nil && os.Getenv(cluster.BinDirEnv) == "" {
		if b, err := cluster.BinariesIn(filepath.Dir(self)); err == nil {
			return b, func() {}, nil
		}
	}
	return cluster.BuildTemp(ctx)
}
