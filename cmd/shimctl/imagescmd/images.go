// Package imagescmd has the command shimctl images.
package imagescmd

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/rootjob"
	"kineshim/volumes"
	"kineshim/workloads/images"
)

// hostRoot is the root directory of this server's files. Only tests change it.
var hostRoot = "/"

func thisServer() images.Server {
	return images.Server{Root: hostRoot, BackedUp: volumes.BackedUpClaims}
}

// NewImages returns the command images.
func NewImages(a *command.App) *cobra.Command {
	enable := newCommand(a, "enable", "pull them every two minutes, on both servers",
		func(ctx context.Context, d *rootjob.Daemon) (string, error) {
			err := thisServer().Enable(ctx, d.KV())
			return "Pulling images is enabled on both servers, and starts within two minutes.", err
		})
	disable := newCommand(a, "disable", "stop pulling them, on both servers",
		func(ctx context.Context, d *rootjob.Daemon) (string, error) {
			return "Pulling images is disabled on both servers. Pulled images are kept.", images.Disable(ctx, d.KV())
		})
	pull := newCommand(a, "pull", "pull this server's missing images now, and list those that fail",
		func(ctx context.Context, d *rootjob.Daemon) (string, error) {
			return d.Self() + " has the images of all pods that can move to it.", thisServer().PullNow(ctx, d)
		})
	a.AddScheduled(pull, "back off after failures, and report only to shimctl status",
		func() (rootjob.Job, error) { return thisServer().Job(), nil })

	return command.Group("images", "keep the images of movable pods on both servers", enable, disable, pull)
}

// newCommand returns a command that prints run's message if that succeeds.
func newCommand(a *command.App, use, short string,
	run func(context.Context, *rootjob.Daemon) (message string, _ error)) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: "  sudo shimctl images " + use, Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if a.IsRemote() {
				return exitcode.Errorf(exitcode.Usage, "images isn't available remotely: run it on a server, as root")
			}
			d, err := a.OpenDaemon(ctx)
			if err != nil {
				return err
			}
			defer d.Close()

			message, err := run(ctx, d)
			if err != nil {
				return err
			}
			fmt.Fprintln(a.Stdout, message)
			return nil
		}),
	}
}
