package command

import (
	"fmt"
	"io"
	"strings"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/cmd/shimctl/internal/hint"
)

// ExplainsArguments annotates a command whose own error is more helpful than a list of its subcommands.
const ExplainsArguments = "explains arguments"

// usageError returns what to report for cobra's err about cmd. An unknown subcommand takes precedence,
// because cobra would complain about its flags first.
func usageError(cmd *cobra.Command, args []string, err error) error {
	words := wordsAfter(cmd, args)
	switch {
	case len(words) == 0:
		return err
	case cmd.HasSubCommands() && (cmd.Annotations[ExplainsArguments] == "" || resemblesSubcommand(cmd, words[0])):
		return hint.UnknownCommand(cmd, words)
	case words[0] == "help":
		return fmt.Errorf("%w\nFor help: %s --help", err, cmd.CommandPath())
	}
	return err
}

func resemblesSubcommand(cmd *cobra.Command, word string) bool {
	cmd.SuggestionsMinimumDistance = 2 // cobra sets its default only for its own suggestions
	return len(cmd.SuggestionsFor(word)) > 0
}

// wordsAfter returns what follows cmd in args, without flags.
func wordsAfter(cmd *cobra.Command, args []string) []string {
	flags := pflag.NewFlagSet(cmd.Name(), pflag.ContinueOnError)
	flags.SetOutput(io.Discard)
	flags.AddFlagSet(cmd.Flags())
	flags.ParseErrorsAllowlist.UnknownFlags = true
	_ = flags.ParseAll(args, func(*pflag.Flag, string) error { return nil }) // the words before an error suffice

	depth := strings.Count(cmd.CommandPath(), " ")
	return flags.Args()[min(depth, flags.NArg()):]
}

// CheckHelpTopics makes "help" with an unknown command fail like that command. Call it once root has its
// commands.
func CheckHelpTopics(root *cobra.Command) {
	root.InitDefaultHelpCmd()
	help, _, _ := root.Find([]string{"help"}) // it was just added

	help.Args = func(_ *cobra.Command, args []string) error {
		topic, rest, _ := root.Find(args) // the only error is that rest is unknown
		if topic.HasSubCommands() && len(rest) > 0 {
			return hint.UnknownCommand(topic, rest)
		}
		return nil
	}
}
