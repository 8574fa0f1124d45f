package volumescmd

import (
	"context"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/internal/config"
	"kineshim/k3s/k3sconfig"
)

// loadMachine is a variable so that tests can describe another machine.
var loadMachine = k3shost.Load

func newGuard(a *command.App) *cobra.Command {
	load := func() (config.Node, k3sconfig.Server, error) {
		m, err := loadMachine(a, config.DefaultNodeFile)
		return m.Config, m.K3s, err
	}
	return &cobra.Command{
		Use: "guard", Short: "for k3s.service: block volumes that have a backup, but no files", Args: command.NoArgs,
		Example: "  sudo shimctl volumes guard",
		Hidden:  true,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return newMachine(a).Guard(ctx, a.OpenDaemon, load)
		}),
	}
}
