// Command trafficbench measures the network traffic of an idle cluster's witness: of one on site, and
// of a remote one. Each member has a network namespace, so it needs root.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"time"

	"golang.org/x/sync/errgroup"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/program"
)

func main() { program.Main("trafficbench", run) }

const month = 30 * 24 * time.Hour

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("trafficbench", flag.ContinueOnError)
	window := flags.Duration("for", time.Minute, "how long to count, in whole minutes")
	onSite := flags.Bool("on-site", false, "leave out the remote witness, which releases up to 0.5.0 don't support")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *window <= 0 || *window%time.Minute != 0 {
		return errors.New("--for must be whole minutes, because some calls are made once a minute")
	}

	if err := testnet.Supported(); err != nil {
		return err
	}
	binaries, err := cluster.BinariesIn(os.Getenv(cluster.BinDirEnv))
	if err != nil {
		return fmt.Errorf("%w: run it with `make traffic-bench`", err)
	}

	sites := []*site{{name: "on site"}}
	if !*onSite {
		sites = append(sites, &site{name: "remote", remote: true})
	}
	running, ctx := errgroup.WithContext(ctx)
	for _, s := range sites {
		running.Go(func() error {
			if err := s.measure(ctx, binaries, *window); err != nil {
				return fmt.Errorf("%s: %w", s.name, err)
			}
			return nil
		})
	}
	if err := running.Wait(); err != nil {
		return err
	}

	fmt.Fprintln(out, "an idle witness's IP traffic, both ways")
	for _, s := range sites {
		bytesPerSec := s.used.bytes / window.Seconds()
		fmt.Fprintf(out, "%-8s %5.1f KB/s %4.0f packets/s %4.0f GB in 30 days\n",
			s.name, bytesPerSec/1e3, s.used.packets/window.Seconds(), bytesPerSec*month.Seconds()/1e9)
	}
	return nil
}
