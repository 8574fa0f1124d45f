package cli

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"
)

// ShortenBoolFlags makes the help show "--force" instead of "--force[=true|false]". A flag whose default
// is true keeps that, since only a value turns it off. Parsing is unaffected.
func ShortenBoolFlags(flags *pflag.FlagSet) {
	flags.VisitAll(func(f *pflag.Flag) {
		if f.Value.Type() == "bool" && f.DefValue == "false" {
			f.Value = struct{ pflag.Value }{f.Value} // hides the method IsBoolFlag, which only the help asks for
		}
	})
}

// ShortenHelp applies ShortenBoolFlags to the help of root and its subcommands.
func ShortenHelp(root *cobra.Command) {
	usage := root.UsageFunc()
	root.SetUsageFunc(func(cmd *cobra.Command) error {
		ShortenBoolFlags(cmd.LocalFlags())
		ShortenBoolFlags(cmd.InheritedFlags())
		return usage(cmd)
	})
}
