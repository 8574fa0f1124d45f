// Package cli runs the cobra commands of kineshim and raftwitness, and maps errors to exit codes.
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
// persistent flag --version, and each command must have Args.
func Run(ctx context.Context, root *cobra.Command, args []string, stdin io.Reader, stdout, stderr io.Writer) int {
	root.SetIn(stdin)
	root.SetOut(termsafe.New(stdout))
	root.SetErr(termsafe.New(stderr))
	root.SilenceErrors, root.SilenceUsage, root.CompletionOptions.DisableDefaultCmd = true, true, true
	ShortenHelp(root)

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

	root.Args = cobra.MatchAll(exitForVersion, root.Args)
	for _, cmd := range root.Commands() {
		cmd.Args = cobra.MatchAll(exitForVersion, cmd.Args)
	}

	root.SetArgs(append([]string{}, args...)) // for nil, cobra would read os.Args
	return root.ExecuteContextC(ctx)
}

// exitForVersion prints only the version, which scripts read. Cobra's own flag would add the program's name.
func exitForVersion(cmd *cobra.Command, _ []string) error {
	if asked, err := cmd.Flags().GetBool("version"); !asked {
		return err
	}
	if _, err := fmt.Fprintln(cmd.OutOrStdout(), version.Version); err != nil {
		return Exit{exitFailed, err}
	}
	return Exit{}
}
