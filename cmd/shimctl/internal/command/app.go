// Package command has what each of shimctl's commands is built from: the App with its console and
// client, the global flags, and helpers for cobra.
package command

import (
	"io"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/console"
)

// App is one invocation of shimctl.
type App struct {
	*console.Console
	*client.Client
}

// NewApp returns an App whose flags haven't been parsed yet.
func NewApp(stdin io.Reader, stdout, stderr io.Writer) *App {
	return &App{&console.Console{Stdin: stdin, Stdout: stdout, Stderr: stderr}, client.New(stderr)}
}

// OnlyHere annotates commands that are about this machine or a file. They don't need the
// credentials that the environment names, which may have expired.
const OnlyHere = "only here"

// SetUp gives the root command the global flags, and applies them before any command runs.
func (a *App) SetUp(root *cobra.Command) {
	a.AddFlags(root.PersistentFlags())
	root.PersistentPreRunE = func(cmd *cobra.Command, _ []string) error {
		output := cmd.Flags().Lookup("output")
		a.PrintsJSON = output != nil && output.Value.String() == string(JSON)

		_, here := cmd.Annotations[OnlyHere]
		isBuiltIn := cmd.Name() == "help" || cmd.Name() == cobra.ShellCompRequestCmd
		return a.ApplyFlags(here || isBuiltIn)
	}
	root.SilenceErrors, root.SilenceUsage = true, true // Execute prints errors
	root.CompletionOptions.HiddenDefaultCmd = true
}
