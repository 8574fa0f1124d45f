package command

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/exitcode"
)

// RunE is the type of cobra.Command.RunE.
type RunE = func(*cobra.Command, []string) error

// Run turns f into cobra's RunE, and marks its errors as the command's own rather than the
// command line's.
func Run(f func(ctx context.Context, args []string) error) RunE {
	return func(cmd *cobra.Command, args []string) error {
		err := f(cmd.Context(), args)
		var exit *exitcode.Error
		if err == nil || errors.As(err, &exit) {
			return err
		}
		return &exitcode.Error{Code: exitcode.Failed, Err: err}
	}
}

// Group returns a command that only has subcommands. It is runnable and shows its help, because
// otherwise cobra would show the help for a misspelled subcommand too, and report success.
func Group(use, short string, below ...*cobra.Command) *cobra.Command {
	cmd := &cobra.Command{
		Use: use, Short: short, Args: NoArgs,
		RunE: func(cmd *cobra.Command, _ []string) error { return cmd.Help() },
	}
	cmd.AddCommand(below...)
	return cmd
}

// NoArgs is for commands without arguments.
func NoArgs(cmd *cobra.Command, args []string) error {
	if len(args) > 0 {
		return fmt.Errorf("%s takes no argument %q", cmd.Name(), args[0])
	}
	return nil
}

// OneFile is for commands whose only argument is a file.
func OneFile(cmd *cobra.Command, args []string) error {
	name := strings.TrimPrefix(cmd.CommandPath(), cmd.Root().Name()+" ")
	if len(args) != 1 || args[0] == "" {
		return fmt.Errorf("%s takes one file, got %d arguments", name, len(args))
	}
	return nil
}
