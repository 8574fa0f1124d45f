// Command nemesis repeatedly injects faults into a cluster on three hosts in network namespaces,
// following a seed or a plan, and checks all responses that clients got.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/nemesis"
	"kineshim/testkit/program"
)

func main() { program.Main("nemesis", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("nemesis", flag.ContinueOnError)
	var cfg nemesis.Config
	cfg.Out = out
	flags.Uint64Var(&cfg.Seed, "seed", rand.Uint64(), "the seed of the bursts")
	burst := flags.Uint64("burst", 0, "run only this burst of the seed")
	flags.DurationVar(&cfg.For, "for", 5*time.Minute, "how long to run; the last burst always finishes")
	flags.StringVar(&cfg.KeepDir, "out", filepath.Join(os.TempDir(), "kineshim-nemesis"),
		"directory for the evidence of a failed burst")
	flags.BoolVar(&cfg.RemoteWitness, "remote", false, "put the witness outside the site, behind a router")
	plan := flags.String("plan", "", "file with bursts to run instead of a seed's")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *burst > 0 {
		cfg.Plan = []nemesis.Burst{nemesis.Draw(cfg.Seed, *burst)}
	}
	if *plan != "" {
		text, err := os.ReadFile(*plan)
		if err != nil {
			return err
		}
		if cfg.Plan, err = nemesis.Parse(string(text)); err != nil {
			return err
		}
	}
	var err error
	if cfg.Binaries, err = cluster.BinariesIn(os.Getenv(cluster.BinDirEnv)); err != nil {
		return fmt.Errorf("%w: set %s to where make build puts them", err, cluster.BinDirEnv)
	}
	fmt.Fprintf(out, "seed %d\n", cfg.Seed)
	summary, err := nemesis.Run(ctx, cfg)
	fmt.Fprintln(out, summary)
	for _, w := range summary.Wrong {
		fmt.Fprintln(out, "  WRONG", w)
	}
	if len(summary.Wrong) > 0 || summary.Bursts == 0 {
		err = errors.Join(err, errors.New("a guarantee was violated, or nothing was tested"))
	}
	return err
}
