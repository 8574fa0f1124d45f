// Package cli runs the cobra commands of kineshim and raftwitness. It accepts the command lines of
// the releases that parsed them with package flag, and maps errors to exit codes.
package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/internal/cli/termsafe"
	"kineshim/internal/cli/textinput"
	"kineshim/internal/version"
)

// Exit codes that both programs share.
const (
	exitFailed = 1
	exitUsage  = 2
)

// Exit ends a command with an exit code. A nil Err prints nothing.
type Exit struct {
	Code int
	Err  error
}

func (e Exit) Error() string { return fmt.Sprintf("exit code %d: %v", e.Code, e.Err) }

// Action turns f into a RunE whose errors are failures. All other errors are usage errors.
func Action(f func(cmd *cobra.Command) error) func(*cobra.Command, []string) error {
	return func(cmd *cobra.Command, _ []string) error {
		err := f(cmd)
		if _, ok := errors.AsType[Exit](err); ok || err == nil {
			return err
		}
		return Exit{exitFailed, err}
	}
}

// Warner returns a function that prints a warning to the command's standard error.
func Warner(cmd *cobra.Command) func(string) {
	return func(text string) { cmd.PrintErrf("%s: warning: %s\n", cmd.Root().Name(), text) }
}

// Run executes args, without the program's name, and returns the exit code. root must have the
// persistent flag --version.
func Run(ctx context.Context, root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root.SetIn(stdin)
	root.SetOut(termsafe.New(stdout))
	root.SetErr(termsafe.New(stderr))
	root.SilenceErrors, root.SilenceUsage, root.CompletionOptions.DisableDefaultCmd = true, true, true
	cmd, err := execute(ctx, root, args)
	if err == nil {
		return 0
	}
	if exit, ok := errors.AsType[Exit](err); ok {
		if exit.Err != nil {
			root.PrintErrf("%s: %v\n", root.Name(), exit.Err)
		}
		return exit.Code
	}
	root.PrintErrf("%s: %v\n", root.Name(), err)
	if len(args) == 0 {
		root.PrintErrf("\n%s", root.UsageString())
		return exitUsage
	}
	var commands []string
	for _, c := range root.Commands() {
		if c.IsAvailableCommand() {
			commands = append(commands, c.CommandPath())
		}
	}
	root.PrintErrf("See %s --help. The commands are %s.\n", cmd.CommandPath(), strings.Join(commands, ", "))
	return exitUsage
}

func execute(ctx context.Context, root *cobra.Command, args []string) (*cobra.Command, error) {
	if err := textinput.CheckFlags(args); err != nil {
		return root, err
	}
	root.InitDefaultHelpCmd()
	if len(args) > 0 && strings.HasPrefix(args[0], cobra.ShellCompRequestCmd) { // the line is incomplete
		root.SetArgs(args)
		return root, root.ExecuteContext(ctx)
	}
	l, err := split(root, args)
	switch {
	case l.help:
		l.cmd.InitDefaultHelpFlag()
		return l.cmd, l.cmd.Help()
	case err != nil:
		return l.cmd, err
	case l.isSet("version"):
		_, err := fmt.Fprintln(root.OutOrStdout(), version.Version)
		return l.cmd, err
	}
	root.SetArgs(l.forCobra())
	return l.cmd, root.ExecuteContext(ctx)
}
