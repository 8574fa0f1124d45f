package configcmd

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/internal/render"
	"kineshim/internal/cli/termsafe"
	"kineshim/proto"
)

// removalHelp is part of the help of set and edit.
const removalHelp = `

If the change removes a database, an alarm channel or an address, it names each one and asks.
Without a terminal, such a change needs --yes.`

// review has the flags of the commands that replace whole sections.
type review struct{ yes, dryRun bool }

func (o *review) addFlags(cmd *cobra.Command) {
	cmd.Flags().BoolVar(&o.yes, "yes", false, "don't ask before removing a database, an alarm channel or an address")
	cmd.Flags().BoolVar(&o.dryRun, "dry-run", false, "only validate the change, and print what it would remove")
}

// approve prints what the request would remove, and limits it to what the operator accepts. Unless it
// returns an error or dryRun is set, the caller sends the request.
func (o *review) approve(ctx context.Context, a *command.App, n *client.Node,
	request *proto.ChangeSettingsRequest) error {
	if o.yes && !o.dryRun {
		return nil
	}
	r, err := preview(ctx, a, n, request)
	if err != nil {
		return err
	}

	if o.dryRun {
		printPreview(a.Stdout, r)
		return nil
	}
	request.Guarded, request.AcceptedRemovals = true, r.GetRemoved()
	if len(r.GetRemoved()) == 0 {
		return nil
	}
	printRemovals(a.Stdout, "This would remove:", r)
	return confirmRemoval(ctx, a)
}

func preview(ctx context.Context, a *command.App, n *client.Node, request *proto.ChangeSettingsRequest) (
	*proto.ChangeSettingsResponse, error,
) {
	ctx, cancel := context.WithTimeout(ctx, max(a.Timeout, configTimeout))
	defer cancel()
	r, err := proto.NewSettingsControlClient(n.Conn).Preview(ctx, request)
	if err != nil {
		return nil, fmt.Errorf("nothing was changed: can't check what this would remove (--yes skips that): %w",
			client.ExplainCallError(n.Address, err))
	}
	if len(r.GetErrors()) > 0 {
		return nil, errors.New(strings.Join(r.GetErrors(), "\n"))
	}
	return r, nil
}

func printPreview(out io.Writer, r *proto.ChangeSettingsResponse) {
	if len(r.GetChanged()) == 0 {
		fmt.Fprintln(out, alreadySet)
		return
	}
	fmt.Fprintf(out, "This would change %s.\n", strings.Join(r.GetChanged(), ", "))
	printRemovals(out, "It would remove:", r)
	fmt.Fprintln(out, "Nothing was changed.")
}

func printRemovals(out io.Writer, heading string, r *proto.ChangeSettingsResponse) {
	if removed := r.GetRemoved(); len(removed) > 0 {
		fmt.Fprintf(out, "%s\n%s\n", heading, render.Indent(strings.Join(removed, "\n")))
	}
}

// confirmRemoval asks on the terminal, even if the settings came from a pipe.
func confirmRemoval(ctx context.Context, a *command.App) error {
	console := *a.Console
	if !termsafe.IsTerminal(console.Stdin) && termsafe.IsTerminal(console.Stdout) {
		if terminal, err := os.Open("/dev/tty"); err == nil { // otherwise the process has none
			defer terminal.Close()
			console.Stdin = terminal
		}
	}
	if !termsafe.IsTerminal(console.Stdin) {
		return exitcode.Errorf(exitcode.Unsafe, "nothing was changed: each section replaces that whole section. "+
			"To keep these, include them (see shimctl config get). To remove them, add --yes")
	}
	return console.Confirm(ctx, "remove")
}
