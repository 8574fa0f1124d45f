// Package hint leads from a command that shimctl doesn't have to the right command or program. It
// only prints: it never runs what it suggests.
package hint

import (
	"errors"
	"fmt"
	"slices"
	"strings"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"kineshim/internal/cli/textinput"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// suggestion is a command line, and what it is for.
type suggestion struct{ line, purpose string }

// UnknownCommand returns the error for words that follow parent, and don't name one of its commands.
func UnknownCommand(parent *cobra.Command, words []string) error {
	var b strings.Builder
	if parent.HasParent() {
		fmt.Fprintf(&b, "%s has no command %q: %s", pathOf(parent), words[0], strings.Join(commandNames(parent), ", "))
	} else {
		fmt.Fprintf(&b, "unknown command %q", words[0])
	}

	if found := suggest(parent, words); len(found) > 0 {
		w := tabwriter.NewWriter(&b, 0, 0, 3, ' ', 0)
		fmt.Fprint(w, "\n\nYou may be looking for:\n")
		for _, s := range found {
			fmt.Fprintf(w, "  %s\t%s\n", s.line, s.purpose)
		}
		_ = w.Flush() // to a strings.Builder
	}
	return errors.New(b.String())
}

// suggest tries the word as it is before it assumes a typing error.
func suggest(parent *cobra.Command, words []string) []suggestion {
	word := strings.ToLower(words[0])
	if word == "help" {
		return []suggestion{{parent.CommandPath() + " --help", "describe these commands"}}
	}
	if healthcode.IsKnown(health.Code(word)) {
		return []suggestion{{parent.Root().Name() + " explain " + word, "explain this code"}}
	}

	if len(words) > 1 {
		if found := verbFirst(parent, word, words[1]); len(found) > 0 {
			return found
		}
	}
	if found := lookUp(parent, word); len(found) > 0 {
		return found
	}

	var found []suggestion
	for _, meant := range textinput.Typos(word, vocabulary(parent)) {
		for _, s := range lookUp(parent, meant) {
			if !slices.Contains(found, s) {
				found = append(found, s)
			}
		}
	}
	return found
}

// verbFirst is for kubectl's order of words, as in "create database" and "list backups".
func verbFirst(parent *cobra.Command, verb, noun string) []suggestion {
	for _, group := range visible(parent) {
		names := append([]string{group.Name()}, group.Aliases...)
		if len(textinput.Typos(noun, names)) > 0 {
			return lookUp(group, verb)
		}
	}
	return nil
}

// lookUp returns what a correctly spelled word may mean after parent.
func lookUp(parent *cobra.Command, word string) []suggestion {
	for _, c := range visible(parent) {
		if c.Name() == word || c.HasAlias(word) {
			return []suggestion{suggestCommand(c)}
		}
	}

	if targets := Guesses()[strings.TrimSpace(pathOf(parent)+" "+word)]; len(targets) > 0 {
		return resolve(parent.Root(), targets)
	}

	// After the root, a synonym would match most groups.
	names := []string{word}
	if parent.HasParent() {
		names = append(names, synonyms[word]...)
	}

	var found []suggestion
	for _, c := range descendants(parent) {
		if slices.Contains(names, c.Name()) {
			found = append(found, suggestCommand(c))
		}
	}
	return found
}

// vocabulary returns the words that lookUp knows after parent, except for synonyms.
func vocabulary(parent *cobra.Command) []string {
	var words []string
	for _, g := range guesses[pathOf(parent)] {
		words = append(words, strings.Fields(g.words)...)
	}
	for _, c := range descendants(parent) {
		words = append(append(words, c.Name()), c.Aliases...)
	}

	slices.Sort(words)
	return slices.Compact(words)
}

func resolve(root *cobra.Command, targets []string) []suggestion {
	var found []suggestion
	for _, target := range targets {
		if purpose, ok := elsewhere[target]; ok {
			found = append(found, suggestion{health.InstalledManual().Locate(target), purpose})
			continue
		}

		c, rest, err := root.Find(strings.Fields(target))
		if err == nil && len(rest) == 0 {
			found = append(found, suggestCommand(c))
		}
	}
	return found
}

// suggestCommand returns a line that is safe to paste: unless the command only reads, that of its help.
func suggestCommand(c *cobra.Command) suggestion {
	if slices.Contains(readOnly, pathOf(c)) {
		return suggestion{c.CommandPath(), c.Short}
	}
	return suggestion{c.CommandPath() + " --help", c.Short}
}

// pathOf returns a command's words without the program's name; "" for the root.
func pathOf(c *cobra.Command) string { return strings.Join(strings.Fields(c.CommandPath())[1:], " ") }

func visible(parent *cobra.Command) []*cobra.Command {
	return slices.DeleteFunc(slices.Clone(parent.Commands()), func(c *cobra.Command) bool { return c.Hidden })
}

func descendants(parent *cobra.Command) []*cobra.Command {
	var all []*cobra.Command
	for _, c := range visible(parent) {
		all = append(append(all, c), descendants(c)...)
	}
	return all
}

func commandNames(parent *cobra.Command) []string {
	var names []string
	for _, c := range visible(parent) {
		names = append(names, c.Name())
	}
	return names
}
