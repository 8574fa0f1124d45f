package volumescmd

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/cli/termsafe"
	"kineshim/volumes"
	"kineshim/volumes/restic"
)

// Setup is the part of shimctl backup setup that is about volumes.
type Setup struct {
	on   bool
	flag *pflag.Flag
}

// Add adds --volumes.
func (o *Setup) Add(f *pflag.FlagSet) {
	f.BoolVar(&o.on, "volumes", false, "also back up the files in volumes, hourly; =false stops that")
	o.flag = f.Lookup("volumes")
}

// Apply acts on the flag, if it was given.
func (o *Setup) Apply(ctx context.Context, a *command.App, n *client.Node) error {
	switch {
	case o.on:
		return newSession(a, n).enable(ctx)
	case o.flag.Changed:
		return newSession(a, n).disable(ctx)
	}
	return nil
}

// Ask lets an operator at a terminal decide, unless the flag has, or the setting is on.
func (o *Setup) Ask(ctx context.Context, a *command.App, n *client.Node) error {
	if o.flag.Changed {
		return nil
	}
	s := newSession(a, n)
	switch on, err := volumes.Enabled(ctx, s.Daemon.KV()); {
	case err != nil:
		s.Warn(err) // everything that was asked for is done
	case on:
		fmt.Fprintln(a.Stdout, "They include the files in volumes.")
	case termsafe.IsTerminal(a.Stdin) && termsafe.IsTerminal(a.Stdout) && s.FindK3s() == nil && s.wanted(ctx):
		return s.enable(ctx)
	default:
		fmt.Fprintln(a.Stdout, offText)
	}
	return nil
}

func (s *session) wanted(ctx context.Context) bool {
	fmt.Fprintln(s.Stdout)
	rows, err := s.Rows(ctx)
	if err == nil {
		err = writeRows(s.Stdout, rows, time.Now())
	}
	if err != nil {
		s.Warn(err)
	}
	fmt.Fprintln(s.Stdout, "\nBack up the files in volumes too, every hour? That briefly pauses busy pods.\n"+
		"For the sizes on the other server, run sudo shimctl volumes there. To skip this, press Enter.")
	return s.app.Confirm(ctx, "yes") == nil
}

func (s *session) enable(ctx context.Context) error {
	if err := s.FindK3s(); err != nil {
		return fmt.Errorf("%w\nThe other backups are set up", err)
	}
	if err := s.Enable(ctx); err != nil {
		return err
	}
	fmt.Fprintln(s.Stdout, "Volumes are backed up hourly, starting within a minute. See sudo shimctl volumes.")
	if err := restic.Installed(ctx); err != nil {
		s.Warn(err)
	}
	return nil
}

func (s *session) disable(ctx context.Context) error {
	if err := s.Disable(ctx); err != nil {
		return err
	}
	fmt.Fprintln(s.Stdout, "Volumes aren't backed up on either server. Their existing backups are kept.")
	return nil
}

func newDisable(a *command.App) *cobra.Command {
	return &cobra.Command{
		Use: "disable", Short: "stop backing up volumes on both servers, and keep their backups", Args: command.NoArgs,
		Example: "  sudo shimctl volumes disable",
		RunE:    withNode(a, func(ctx context.Context, s *session, _ []string) error { return s.disable(ctx) }),
	}
}
