package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/kineshim/snapshot/transfer"
)

// saveToStdout writes a snapshot to standard output. It verifies a temporary copy first, so that a
// failure writes nothing, and a slow reader doesn't hold up the node.
func saveToStdout(ctx context.Context, a *command.App) error {
	if termsafe.IsTerminal(a.Stdout) {
		return exitcode.Errorf(exitcode.Usage, "standard output is a terminal: redirect it, or specify a file")
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()
	began := time.Now()
	f, err := transfer.TempFile()
	if err != nil {
		return err
	}
	defer func() { _ = f.Close() }() // temporary
	header, size, err := fetchSnapshot(ctx, a, n, f)
	if ctx.Err() != nil {
		return errors.New("interrupted; nothing was saved")
	}
	if err != nil {
		return fmt.Errorf("nothing was saved: %w", transfer.ExplainFullDisk(err))
	}
	// A write to a full pipe can't be interrupted. In that case this goroutine runs until the process
	// exits.
	written := make(chan error, 1)
	go func() {
		_, err := io.Copy(termsafe.Raw(a.Stdout), io.NewSectionReader(f, 0, size))
		written <- err
	}()
	select {
	case err = <-written:
	case <-ctx.Done():
		err = errors.New("interrupted")
	}
	if err != nil {
		return fmt.Errorf("the snapshot on standard output is incomplete: %w", err)
	}
	fmt.Fprintf(a.Stderr, "Saved to standard output in %s: %s.\n",
		render.Millis(time.Since(began).Milliseconds()), snapshotText(header, size))
	return nil
}
