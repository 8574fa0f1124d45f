package command

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/textinput"
)

// Execute runs the command line args, without the program's name, and returns the exit code.
func Execute(ctx context.Context, newRoot func(*App) *cobra.Command, args []string,
	stdin io.Reader, stdout, stderr io.Writer) int {
	stdout, stderr = termsafe.New(stdout), termsafe.New(stderr)
	if err := textinput.CheckFlags(args); err != nil {
		fmt.Fprintf(stderr, "shimctl: %v\n", err)
		return exitcode.Usage
	}
	root := newRoot(NewApp(stdin, stdout, stderr))
	root.SetArgs(args)
	root.SetIn(stdin)
	root.SetOut(stdout)
	root.SetErr(stderr)
	cmd, err := root.ExecuteContextC(ctx)
	if err == nil {
		return exitcode.OK
	}
	var exit *exitcode.Error
	if !errors.As(err, &exit) {
		// Commands return an exitcode.Error. All other errors are cobra's, about the command line.
		fmt.Fprintf(stderr, "shimctl: %v\nSee shimctl --help.\n", usageError(cmd, args, err))
		return exitcode.Usage
	}
	if exit.Err != nil {
		fmt.Fprintf(stderr, "shimctl: %v\n", exit.Err)
	}
	return exit.Code
}
