// Command sitesbench measures one witness of many sites. One site is a real cluster, whose failovers
// it times. The others are bare voters in this process. See integration/benchmark/README.md.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/testkit/baresite"
	"kineshim/testkit/program"
)

// stepTimeout limits a wait for the sites or for a failover.
const stepTimeout = time.Minute

type bench struct {
	out     io.Writer
	rounds  int
	cluster *cluster.Cluster
	// online are the bare sites that are running.
	online []*baresite.Site
}

func main() { program.Main("sitesbench", run) }

func run(ctx context.Context, args []string, out io.Writer) (err error) {
	flags := flag.NewFlagSet("sitesbench", flag.ContinueOnError)
	sites := flags.Int("sites", 100, "the number of clusters, including the real one")
	rounds := flags.Int("rounds", 5, "failovers in each of the three cases")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *sites < 2 || *rounds < 1 || flags.NArg() > 0 {
		return errors.New("--sites must be at least 2 and --rounds at least 1, and there are no arguments")
	}

	binaries, remove, err := cluster.BuildTemp(ctx)
	if err != nil {
		return err
	}
	defer remove()

	c, err := cluster.NewTemp(ctx, cluster.Options{Binaries: binaries, OnDisk: true, RemoteWitness: true})
	if err != nil {
		return err
	}
	b := &bench{out: out, rounds: *rounds, cluster: c}
	defer func() { err = errors.Join(err, b.stopSites(len(b.online)), c.Destroy()) }()

	if err := b.runCases(ctx, *sites); err != nil {
		return fmt.Errorf("%w\n%s", err, c.Evidence("sitesbench"))
	}
	return nil
}

func (b *bench) runCases(ctx context.Context, sites int) error {
	if err := b.measure(ctx, "1 site"); err != nil {
		return err
	}

	if err := b.addSites(ctx, sites-1); err != nil {
		return err
	}
	if err := b.measure(ctx, fmt.Sprintf("%d sites", sites)); err != nil {
		return err
	}

	if err := b.stopSites(sites / 2); err != nil {
		return err
	}
	closePage, err := b.openPage(ctx)
	if err != nil {
		return err
	}
	err = b.measure(ctx, fmt.Sprintf("%d sites, %d unreachable, page open", sites, sites/2))
	return errors.Join(err, closePage())
}
