package main

import (
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/internal/cli"
)

// setUpHelp makes the root's help fit one screen, by listing only the commands' names. "help --all"
// describes them. Call it once root has its commands.
func setUpHelp(root *cobra.Command) {
	help, _, _ := root.Find([]string{"help"}) // command.CheckHelpTopics has added it
	all := help.Flags().Bool("all", false, "describe every command")

	fullUsage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		if cmd != root || *all {
			return fullUsage(cmd)
		}
		_, err := fmt.Fprint(cmd.OutOrStderr(), briefUsage(root))
		return err
	})
	cli.ShortenHelp(root)
}

func briefUsage(root *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "Usage:\n  shimctl COMMAND [flags]\n\nExamples:\n%s\n\n", root.Example)

	for _, group := range root.Groups() {
		var names []string
		for _, c := range root.Commands() {
			if c.GroupID == group.ID && c.IsAvailableCommand() {
				names = append(names, c.Name())
			}
		}
		fmt.Fprintf(&b, "%s\n  %s\n", group.Title, strings.Join(names, ", "))
	}

	fmt.Fprintf(&b, "\nFlags:\n%s\n", root.LocalFlags().FlagUsages())
	b.WriteString("For one command: shimctl COMMAND --help. To describe them all: shimctl help --all.\n")
	b.WriteString("Sockets and exit codes are in the manual: docs/reference/programs.md.\n")
	return b.String()
}
