package workloadscmd

import (
	"context"

	"github.com/spf13/cobra"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/rootjob"
	"kineshim/proto"
	"kineshim/workloads/kubeconfig"
	"kineshim/workloads/setup"
)

func newEnable(a *command.App) *cobra.Command {
	var path string
	var ifRequested bool
	cmd := &cobra.Command{
		Use:   "enable",
		Short: "move a failed server's pods within seconds",
		Long: `enable creates the service account kube-system/kineshim, with only the rights to move pods. Both
servers use it from then on. On k3s, it also arranges two replicas of CoreDNS and of Traefik, and makes
Traefik follow changes within 100 ms. Run it once, on either server, and again after rotating
Kubernetes' CA or keys.`,
		Example: `  sudo shimctl workloads enable
  sudo shimctl workloads enable --kubeconfig /etc/rancher/rke2/rke2.yaml`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if ifRequested && !a.IsRemote() {
				return a.RunJobs(ctx, newSetup(a, path).Job())
			}

			n, _, err := openLocal(ctx, a)
			if err != nil {
				return err
			}
			defer n.Close()
			return newSetup(a, path).Enable(ctx, refusingDaemon(a, n))
		}),
	}
	addKubeconfigFlag(cmd, &path)
	cmd.Flags().BoolVar(&ifRequested, "if-requested", false,
		"only if kineshim init --k3s has asked for it; waits until k3s runs")
	return cmd
}

func newDisable(a *command.App) *cobra.Command {
	var path string
	cmd := &cobra.Command{
		Use:   "disable",
		Short: "leave a failed server's pods to Kubernetes",
		Long: `disable stops both servers from moving pods, and deletes their service account. Held pods get their
original tolerations back, so Kubernetes replaces them without proof. CoreDNS and Traefik keep their
replicas.`,
		Example: `  sudo shimctl workloads disable`,
		Args:    command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			return withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, _ proto.WorkloadsControlClient) error {
				return newSetup(a, path).Disable(ctx, refusingDaemon(a, n))
			})
		}),
	}
	addKubeconfigFlag(cmd, &path)
	return cmd
}

func addKubeconfigFlag(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "kubeconfig", kubeconfig.K3sAdmin,
		"the kubeconfig `file` of a cluster admin; the default stands for k3s's private copy in server/cred")
}

func newSetup(a *command.App, path string) setup.Setup {
	return setup.Setup{Kubeconfig: path, Operator: client.Operator(), Out: a.Stdout}
}

// refusingDaemon returns a connection whose refusals have their own exit code.
func refusingDaemon(a *command.App, n *client.Node) *rootjob.Daemon {
	d := a.Daemon(n)
	d.Explain = func(_ string, err error) error { return client.ExplainRefusal(n, err) }
	return d
}
