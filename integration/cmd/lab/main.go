// Command lab runs the failure scenarios of package lab: two data nodes and a witness on three hosts
// made of network namespaces, with disks of their own. It prints the report of each row, and a
// table of all.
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
	"kineshim/integration/lab"
	"kineshim/integration/lab/testnet"
	"kineshim/testkit/program"
)

func main() { program.Main("lab", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("lab", flag.ContinueOnError)
	numbers := flags.String("rows", "", "the rows to run, such as 19,53a; empty: all that can be run")
	quick := flags.Bool("quick", false, "run the rows of the quick selection only")
	clean := flags.Bool("clean", false, "only remove what killed labs left behind")
	keep := flags.String("out", filepath.Join(os.TempDir(), "kineshim-lab"),
		"directory for reports, and for the logs of rows that fail")
	if err := flags.Parse(args); err != nil {
		return err
	}
	if *clean {
		swept, err := testnet.Sweep()
		for _, name := range swept {
			fmt.Fprintln(out, "removed", name)
		}
		return err
	}
	if err := testnet.Supported(); err != nil {
		return err
	}
	rows, err := lab.Choose(*numbers, *quick)
	if err != nil {
		return err
	}
	return runRows(ctx, rows, *keep, out)
}

func runRows(ctx context.Context, rows []lab.Row, keep string, out io.Writer) (err error) {
	binaries, remove, err := cluster.BuildTemp(ctx)
	if err != nil {
		return err
	}
	defer remove()
	l := lab.Lab{Binaries: binaries, Out: out, KeepDir: keep}
	defer func() { err = errors.Join(err, l.Close()) }()
	if err := os.MkdirAll(keep, 0o755); err != nil {
		return err
	}
	began, passed := time.Now(), 0
	table := ""
	for _, row := range rows {
		if ctx.Err() != nil {
			break
		}
		r := l.Run(ctx, row)
		if r.Passed() {
			passed++
		}
		table += fmt.Sprintf("%-4s  %s %6.1f s  %s\n", row.Number, r.Verdict(), r.Took.Seconds(), row.Failure)
		if err := os.WriteFile(filepath.Join(keep, r.Name+".txt"), []byte(r.Report), 0o644); err != nil {
			return err
		}
	}
	took := time.Since(began).Round(time.Second)
	fmt.Fprintf(out, "%s%d of %d rows passed in %s; their reports are in %s\n", table, passed, len(rows), took, keep)
	if passed < len(rows) {
		return errors.New("not all rows passed")
	}
	return nil
}
