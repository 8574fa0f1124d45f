package k3scmd

import (
	"context"
	"fmt"
	"os"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/k3shost"
	"kineshim/databases/appsecret"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3sdata"
	"kineshim/k3s/k3ssetup"
)

func newConfigure(a *command.App) *cobra.Command {
	var configPath, tokenFile string
	cmd := &cobra.Command{
		Use:   "configure",
		Short: "write k3s's configuration for this cluster",
		Long: `configure writes ` + k3sconfig.DefaultDropIn + `, as kineshim init --k3s does.
Run it on both servers of a cluster that was created without --k3s, and after you have changed an
address or k3s's token. It removes an outdated address from the Node, and doesn't restart k3s.
The file disables Kubernetes' forced detach of volumes, also for agents.

It uses the server token that fits the datastore, and takes the agent token from there. If this
machine doesn't have that token, pass it in --token-file or K3S_TOKEN.`,
		Example: `  sudo shimctl k3s configure && sudo systemctl restart k3s
  sudo shimctl k3s configure --token-file token    after k3s token rotate on the other server`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			given, err := givenK3sToken(tokenFile)
			if err != nil {
				return err
			}
			h, c, err := readK3sCluster(ctx, a, configPath)
			if err != nil {
				return err
			}
			if err := configureK3s(a, h, c, given); err != nil {
				return err
			}
			if err := clearStaleAddress(ctx, a, h); err != nil {
				return err
			}
			return reportOutdatedSecrets(ctx, a, h)
		}),
	}
	addConfigFlag(cmd, &configPath)
	cmd.Flags().StringVar(&tokenFile, "token-file", "", "`file` with k3s's server token (default $K3S_TOKEN)")
	return cmd
}

// reportOutdatedSecrets covers a virtual address that was changed in the servers' files.
func reportOutdatedSecrets(ctx context.Context, a *command.App, h k3shost.Host) error {
	if !h.K3s.HasData {
		return nil
	}
	n, err := a.Open(ctx)
	if err != nil {
		return err
	}
	defer n.Close()

	appsecret.ReportOutdated(ctx, n.Conn, a.Stdout)
	return nil
}

// givenK3sToken returns the server token from a file, or else from the environment; "" if there is
// none.
func givenK3sToken(file string) (string, error) {
	if file != "" {
		return k3sconfig.ReadToken(file)
	}
	return k3sconfig.Tokens{Server: os.Getenv("K3S_TOKEN")}.Short().Server, nil
}

// readK3sCluster reads this machine's files, and what k3s has stored in the datastore.
func readK3sCluster(ctx context.Context, a *command.App, configPath string) (k3shost.Host, *k3sdata.Cluster, error) {
	h, err := k3shost.Load(a, configPath)
	if err != nil {
		return h, nil, err
	}
	useSocketOf(a, h)
	n, err := a.Open(ctx)
	if err != nil {
		return h, nil, err
	}
	defer n.Close()
	c, err := k3sdata.Read(ctx, etcdserverpb.NewKVClient(n.Conn))
	return h, c, err
}

// configureK3s stores the tokens and writes the drop-in. given may be "".
func configureK3s(a *command.App, h k3shost.Host, c *k3sdata.Cluster, given string) error {
	s, err := k3ssetup.ChooseSettings(h.K3s, h.Settings, c, given)
	if err != nil {
		return withExitCode(err)
	}
	d, err := k3ssetup.NewDropIn(h.Config, h.K3s, s.Tokens)
	if err != nil {
		return err
	}
	if err := s.Save(h.Config.DataDir); err != nil {
		return err
	}

	k3ssetup.WarnOfNodeIP(h.Config, h.K3s, warner(a))
	switch changed, err := d.Write(h.K3s); {
	case err != nil:
		return err
	case !changed:
		fmt.Fprintf(a.Stdout, "%s is up to date.\n", h.K3s.DropIn)
	case h.K3s.HasData:
		fmt.Fprintf(a.Stdout, "Wrote %s. To apply it: systemctl restart k3s\n", h.K3s.DropIn)
	default:
		fmt.Fprintf(a.Stdout, "Wrote %s. To install k3s: shimctl k3s install-command | sh\n", h.K3s.DropIn)
	}
	fmt.Fprint(a.Stdout, d.Notice())
	return d.CheckEffective(h.K3s.Root)
}
