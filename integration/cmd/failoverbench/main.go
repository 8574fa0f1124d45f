// Command failoverbench makes the primary fail repeatedly under load, and measures the effect on
// clients and watches at both nodes: how long it takes until the next write is acknowledged, which
// errors occur, and whether events are lost.
package main

import (
	"context"
	"encoding/json"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"slices"
	"strings"
	"time"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/program"
)

func main() { program.Main("failoverbench", run) }

// options are the command line's.
type options struct {
	kinds        []kind
	rounds, keys int
	busy         time.Duration
	out          string
	spares       int
	flush        time.Duration
	count        bool
}

func parse(args []string) (options, error) {
	flags := flag.NewFlagSet("failoverbench", flag.ContinueOnError)
	o := options{}
	flags.IntVar(&o.rounds, "rounds", 50, "rounds per kind of failure")
	wanted := flags.String("kinds", kindNames(), "what is done to the primary; none: nothing")
	flags.StringVar(&o.out, "out", "failover.jsonl", "file for the results, one JSON object per line")
	flags.IntVar(&o.keys, "keys", 0, "load this many keys of 300 bytes first")
	flags.DurationVar(&o.busy, "busy", 0, "first keep all cores busy for this long; no failover may happen")
	flags.IntVar(&o.spares, "aged", 0, "before each round, recycle WAL until the standby has this many spare files")
	flags.DurationVar(&o.flush, "flush", 0, "delay each fsync of all members and their PostgreSQL by this much")
	flags.BoolVar(&o.count, "count-flushes", false, "count the flushes of the new primary's disk; needs root")
	if err := flags.Parse(args); err != nil || *wanted == "none" {
		return o, err
	}
	if o.spares < 0 || o.spares > maxSpares {
		return o, fmt.Errorf("--aged is %d; choose from 0 to %d", o.spares, maxSpares)
	}
	if o.flush < 0 {
		return o, fmt.Errorf("--flush is %v; use a delay such as 5ms", o.flush)
	}
	for name := range strings.SplitSeq(*wanted, ",") {
		i := slices.IndexFunc(kinds, func(k kind) bool { return k.name == name })
		if i < 0 {
			return o, fmt.Errorf("unknown kind %q; choose from %s", name, kindNames())
		}
		o.kinds = append(o.kinds, kinds[i])
	}
	return o, nil
}

func run(ctx context.Context, args []string, stdout io.Writer) (err error) {
	o, err := parse(args)
	if err != nil {
		return err
	}
	if _, err := exec.LookPath(stressor); err != nil && o.busy > 0 {
		return fmt.Errorf("%w (apt-get install %s)", err, stressor)
	}
	results, err := os.Create(o.out)
	if err != nil {
		return err
	}
	defer results.Close()
	binaries, remove, err := cluster.BuildTemp(ctx)
	if err != nil {
		return err
	}
	defer remove()
	settings := cluster.Options{Binaries: binaries, JSONLogs: true}
	if o.busy > 0 {
		settings.Extra = map[string]string{cluster.A: busySettings, cluster.B: busySettings}
	}
	if o.flush > 0 {
		if err := benchmark.DelayFlushes(o.flush); err != nil {
			return err
		}
	}
	b := &bench{out: stdout, enc: json.NewEncoder(results), spares: o.spares}
	if o.count {
		err = b.createOnDisks(ctx, settings)
	} else {
		b.c, err = cluster.NewTemp(ctx, settings)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, b.close()) }()
	return b.run(ctx, o)
}

// bench is the cluster under test.
type bench struct {
	c     *cluster.Cluster
	out   io.Writer
	enc   *json.Encoder
	loads int // so far, so that each has keys of its own
	keys  int // that were loaded
	goals []benchmark.Goal
	// spares is how many spare WAL files the standby must have before a round.
	spares int
	// disks is nil unless flushes are counted.
	disks *testnet.Network
	// broken sets the exit code to 1, and keeps the cluster's directory.
	broken bool
}

// errBroken refers to the violations that the goals and the rounds have printed.
var errBroken = errors.New("acknowledged writes were lost, or other guarantees violated")

// run runs everything that was requested. If an error ends it early, the results so far are still
// compared with the goals.
func (b *bench) run(ctx context.Context, o options) error {
	err := b.c.StartAll(ctx)
	if err == nil {
		err = b.c.WaitArmed(ctx)
	}
	if err == nil && o.keys > 0 {
		err = b.loadKeys(ctx, o.keys)
	}
	if err == nil && o.busy > 0 {
		err = b.runBusy(ctx, o.busy)
	}
	for _, k := range o.kinds {
		if err == nil {
			err = b.runKind(ctx, k, o.rounds)
		}
	}
	benchmark.PrintGoals(b.out, b.goals)
	if b.broken {
		err = errors.Join(err, errBroken)
	}
	b.broken = b.broken || err != nil && ctx.Err() == nil
	return err
}

func (b *bench) close() error {
	if b.broken {
		fmt.Fprintf(b.out, "The cluster's logs and data are kept in %s\n", b.c.Dir())
		return b.c.Abandon()
	}
	if b.disks != nil {
		return errors.Join(b.c.Abandon(), b.disks.Close())
	}
	return b.c.Destroy()
}

func (b *bench) address(node string) string { return fmt.Sprintf("127.0.0.1:%d", b.c.ClientPort(node)) }
