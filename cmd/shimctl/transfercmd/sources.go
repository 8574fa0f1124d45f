package transfercmd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/kineshim/snapshot/opener"
	"kineshim/kineshim/snapshot/transfer"
)

// isStdin reports whether an argument names standard input.
func isStdin(name string) bool {
	return slices.Contains([]string{"-", "/dev/stdin", "/dev/fd/0", "/proc/self/fd/0"}, name)
}

// checkStdinIsFree refuses, before anything is read, a command that would ask for confirmation on
// the stream that carries its data.
func checkStdinIsFree(name string, asks bool) error {
	if asks && isStdin(name) {
		return errors.New("--replace can't ask for confirmation while the data comes from standard input: " +
			"add --yes, or specify a file")
	}
	return nil
}

// openSource opens a file, an archive, a directory or a pipe.
func openSource(ctx context.Context, a *command.App, name string, snapshotsOnly bool) (*opener.Source, error) {
	if isStdin(name) {
		if name = "-"; termsafe.IsTerminal(a.Stdin) {
			return nil, exitcode.Errorf(exitcode.Usage, "standard input is a terminal: pipe the data in, or specify a file")
		}
	}
	show := a.NewProgress("unpacking")
	defer show.Clear()
	return opener.Open(ctx, name, opener.Options{
		Stdin: a.Stdin, TempDir: transfer.TempDir(), SnapshotsOnly: snapshotsOnly,
		Progress: show.BytesSoFar,
	})
}

func renderWarnings(warnings []string) string {
	var b strings.Builder
	for _, w := range warnings {
		fmt.Fprintf(&b, "Warning: %s.\n", w)
	}
	return b.String()
}

// renderNewest shows how recent the data is.
func renderNewest(n opener.Newest) string {
	if n.Time.IsZero() {
		return "newest time in the data: unknown, no object has a readable timestamp\n"
	}
	return fmt.Sprintf("newest time in the data: %s, %s ago, in %q\n",
		n.Time.Local().Format(time.DateTime+" MST"), render.Millis(max(0, time.Since(n.Time).Milliseconds())), n.Key)
}

// findSource returns the source of an import. It doesn't connect.
func findSource(ctx context.Context, a *command.App, arg string, access transfer.Access) (*transfer.Source, error) {
	openFile := func(name string) (*opener.Source, error) { return openSource(ctx, a, name, false) }
	return transfer.FindSource(arg, access, openFile)
}

// openSnapshot finds and verifies the snapshot that an argument names.
func openSnapshot(ctx context.Context, a *command.App, name string) (*transfer.Saved, error) {
	found, err := openSource(ctx, a, name, true)
	if err != nil {
		return nil, err
	}
	return transfer.OpenSaved(ctx, found)
}
