// Command record kills the primary of a temporary devcluster while a client writes, and saves what
// the commands printed, and when, as an animated SVG for the README.
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"time"

	"kineshim/testkit/program"
)

const (
	// recordWithin limits the whole run, including the creation of the cluster.
	recordWithin = 3 * time.Minute
	// stopWithin is longer than devcluster's own timeout for a clean stop.
	stopWithin = 70 * time.Second
)

func main() { program.Main("record", run) }

func run(ctx context.Context, args []string, out io.Writer) error {
	flags := flag.NewFlagSet("record", flag.ContinueOnError)
	bin := flags.String("bin", "bin", "the directory of the programs from make build")
	file := flags.String("out", "failover.svg", "the file to write")
	if err := flags.Parse(args); err != nil {
		return err
	}
	programs, err := filepath.Abs(*bin)
	if err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, recordWithin)
	defer cancel()
	fmt.Fprintln(out, "starting a temporary cluster")
	client, operator, err := record(ctx, programs)
	if err != nil {
		return err
	}

	image, err := render(client, operator)
	if err != nil {
		return err
	}
	if err := os.WriteFile(*file, []byte(image), 0o644); err != nil {
		return err
	}
	fmt.Fprintf(out, "%s\n%s\nwrote %s\n", transcript(client), transcript(operator), *file)
	return nil
}

// record plays the scene on a new cluster, and removes the cluster.
func record(ctx context.Context, programs string) (client, operator []line, err error) {
	// Not in TMPDIR: if that is too long or private, devcluster uses the directory of make run instead.
	dir, err := os.MkdirTemp("/var/tmp", "kineshim-record-")
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	if err := os.Chmod(dir, 0o755); err != nil { // for PostgreSQL's user
		return nil, nil, err
	}

	s := &scene{dir: dir, env: append(os.Environ(), "PATH="+programs+":"+os.Getenv("PATH"))}
	cmd := exec.Command(filepath.Join(programs, "devcluster"))
	cmd.Dir, cmd.Stdout, cmd.Stderr = dir, &s.cluster, &s.cluster
	devcluster, err := program.Start(cmd, nil)
	if err != nil {
		return nil, nil, err
	}
	defer func() { err = errors.Join(err, devcluster.Stop(stopWithin)) }()

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	go func() {
		<-devcluster.Done
		cancel(errors.New("devcluster has exited"))
	}()

	if err := s.play(ctx); err != nil {
		return nil, nil, fmt.Errorf("%w\n%s%s%s", err,
			transcript(s.cluster.lines()), transcript(s.client.lines()), transcript(s.operator.lines()))
	}
	return s.client.lines(), s.operator.lines(), nil
}
