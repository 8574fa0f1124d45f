// Command manual prints a program's man page or its completion script, for the packages:
//
//	manual man|bash|zsh|fish PROGRAM
//
// It doesn't run the program, which may be built for another architecture. The man page is
// converted from docs/reference/PROGRAM.md on standard input, which is generated from the program's commands.
// Cobra's completion scripts only contain the program's name, and ask it for the candidates.
package main

import (
	"fmt"
	"io"
	"os"

	"github.com/spf13/cobra"
)

func main() {
	if len(os.Args) != 3 {
		fmt.Fprintln(os.Stderr, "usage: manual man|bash|zsh|fish PROGRAM")
		os.Exit(2)
	}
	if err := generate(os.Args[1], os.Args[2]); err != nil {
		fmt.Fprintln(os.Stderr, "manual:", err)
		os.Exit(1)
	}
}

func generate(format, program string) error {
	root := &cobra.Command{Use: program}
	switch format {
	case "bash":
		return root.GenBashCompletionV2(os.Stdout, true)
	case "zsh":
		return root.GenZshCompletion(os.Stdout)
	case "fish":
		return root.GenFishCompletion(os.Stdout, true)
	case "man":
		reference, err := io.ReadAll(os.Stdin)
		if err != nil {
			return err
		}
		page, err := manPage(program, string(reference))
		if err != nil {
			return err
		}
		_, err = io.WriteString(os.Stdout, page)
		return err
	}
	return fmt.Errorf("unknown format %q: man, bash, zsh or fish", format)
}
