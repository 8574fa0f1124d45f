// Package helpdoc keeps the command reference in docs/ equal to the programs' help. To regenerate it:
//
//	go test ./cmd/shimctl ./cmd/kineshim ./cmd/raftwitness -run TestCommandReference -update
package helpdoc

import (
	"fmt"
	"os"
	"strings"
	"testing"

	"github.com/spf13/cobra"

	"kineshim/internal/cli"
)

// Check fails if docs/reference/PROGRAM.md differs from the help of root and its subcommands. With
// update, it writes that page instead. The calling test must be two directories below the root.
func Check(t *testing.T, root *cobra.Command, update bool) {
	t.Helper()
	path, want := "../../docs/reference/"+root.Name()+".md", page(root)
	if update {
		if err := os.WriteFile(path, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
		return
	}
	got, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	if string(got) != want {
		t.Errorf("docs/reference/%s.md is out of date: go test ./cmd/%[1]s -run TestCommandReference -update",
			root.Name())
	}
}

func page(root *cobra.Command) string {
	var b strings.Builder
	fmt.Fprintf(&b, "# %s\n\n<!-- Generated: go test ./cmd/%[1]s -run TestCommandReference -update -->\n", root.Name())
	b.WriteString("\nThis page is generated from `--help`. See also [exit codes, logs and services](programs.md).\n")
	describe(&b, root)
	b.WriteString("\n| command | description |\n|---|---|\n")
	all := subcommands(root)
	for _, c := range all {
		path := c.CommandPath()
		fmt.Fprintf(&b, "| [`%s`](#%s) | %s |\n", path, strings.ReplaceAll(path, " ", "-"), c.Short)
	}
	for _, c := range all {
		fmt.Fprintf(&b, "\n## %s\n", c.CommandPath())
		describe(&b, c)
	}
	return b.String()
}

// subcommands returns the visible commands below c. It omits those that only group others, and so
// have neither a description nor flags of their own.
func subcommands(c *cobra.Command) (all []*cobra.Command) {
	for _, sub := range c.Commands() {
		if !sub.IsAvailableCommand() {
			continue
		}
		if !sub.HasAvailableSubCommands() || sub.Long != "" || sub.HasAvailableLocalFlags() {
			all = append(all, sub)
		}
		all = append(all, subcommands(sub)...)
	}
	return all
}

// describe writes a command's help as a code block, because the help is laid out for a terminal.
func describe(b *strings.Builder, c *cobra.Command) {
	text := c.Long
	if text == "" {
		text = c.Short
	}
	fmt.Fprintf(b, "\n```\n%s\n\n%s\n", c.UseLine(), strings.TrimSpace(text))
	if c.HasExample() {
		fmt.Fprintf(b, "\nExamples:\n%s\n", strings.TrimRight(c.Example, "\n"))
	}
	if c.HasAvailableLocalFlags() {
		cli.ShortenBoolFlags(c.LocalFlags())
		fmt.Fprintf(b, "\nFlags:\n%s", c.LocalFlags().FlagUsagesWrapped(100))
	}
	b.WriteString("```\n")
}
