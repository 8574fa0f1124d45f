package restartcmd

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/textinput"
	"kineshim/restarts"
	"kineshim/restarts/machine"
)

// NewWindow returns the command maintenance window.
func NewWindow(a *command.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "window [DAY HH:MM-HH:MM ZONE | off]",
		Short: "show or set the time at which the servers restart themselves after updates",
		Long: `window sets a daily or weekly update window for both servers. In it, shimctl maintenance restart runs at
most once, if an update has replaced files or k3s's certificates are due. The alarms for those wait until
the window has passed. It installs nothing.

A server is also rebooted for ` + machine.RebootRequiredFile + `, if root has created ` + restarts.AllowRebootFile + `
on it.`,
		Example: `  sudo shimctl maintenance window Sunday 03:00-05:00 Europe/Berlin
  sudo shimctl maintenance window daily 23:30-01:00 UTC
  sudo shimctl maintenance window off`,
		RunE: command.Run(func(ctx context.Context, args []string) error {
			return runWindow(ctx, a, strings.Join(args, " "))
		}),
	}

	cmd.SetFlagErrorFunc(func(_ *cobra.Command, err error) error { // as for 03:00 -05:00
		return fmt.Errorf("%w\nWrite a window as in: Sunday 03:00-05:00 Europe/Berlin", err)
	})
	return cmd
}

func runWindow(ctx context.Context, a *command.App, text string) (err error) {
	var window *restarts.Window
	if text != "" && !textinput.IsOff(text) {
		if window, err = restarts.ParseWindow(text); err != nil {
			return &exitcode.Error{Code: exitcode.Usage, Err: err}
		}
	}

	s, err := open(ctx, a)
	if err != nil {
		return err
	}
	defer s.Close()

	if text == "" {
		window, err = restarts.LoadWindow(ctx, s.KV())
	} else if err = restarts.SetWindow(ctx, s.KV(), window); err == nil {
		s.triggerJob(ctx)
	}
	if err != nil {
		return err
	}

	if window == nil {
		fmt.Fprintln(a.Stdout, "No update window is set.")
		return nil
	}

	when := "It is open now"
	if start, _ := window.Next(time.Now()); start.After(time.Now()) {
		when = "It next opens on " + start.Format("2006-01-02 at 15:04 MST")
	}
	fmt.Fprintf(a.Stdout, "The update window is %s, and lasts %s. %s.\n", window, window.Length(), when)
	fmt.Fprintf(a.Stdout, "It reboots a server only if that has the file %s.\n", restarts.AllowRebootFile)

	for _, warning := range window.Warnings() {
		fmt.Fprintln(a.Stderr, "warning:", warning)
	}
	return nil
}
