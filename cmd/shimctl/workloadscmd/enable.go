package workloadscmd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/internal/timers"
	"kineshim/proto"
	"kineshim/workloads/addons"
	"kineshim/workloads/hold"
	"kineshim/workloads/identity"
	"kineshim/workloads/images"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

const (
	// addonsTimeout is how long a new k3s may take to create CoreDNS and Traefik.
	addonsTimeout = 2 * time.Minute
	// enableEvery is the pause between attempts while k3s isn't ready.
	enableEvery = 3 * time.Second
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
			if ifRequested {
				return enableIfRequested(ctx, a, path)
			}
			return enableWorkloads(ctx, a, path)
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
		RunE:    command.Run(func(ctx context.Context, _ []string) error { return disableWorkloads(ctx, a, path) }),
	}
	addKubeconfigFlag(cmd, &path)
	return cmd
}

func addKubeconfigFlag(cmd *cobra.Command, path *string) {
	cmd.Flags().StringVar(path, "kubeconfig", kubeconfig.K3sAdmin,
		"the kubeconfig `file` of a cluster admin; the default stands for k3s's private copy in server/cred")
}

// AdminOf returns a client for the cluster that the node stores, and its URL.
func AdminOf(ctx context.Context, n *client.Node, path string) (*kube.Client, string, error) {
	config, err := kubeconfig.LoadFlag("/", path)
	if err != nil {
		return nil, "", err
	}
	admin, err := kube.New(config)
	if err != nil {
		return nil, "", err
	}
	return admin, config.Host, identity.RequireStoredIn(ctx, admin, etcdserverpb.NewKVClient(n.Conn))
}

func enableWorkloads(ctx context.Context, a *command.App, path string) error {
	n, c, err := openLocal(ctx, a)
	if err != nil {
		return err
	}
	defer n.Close()
	admin, server, err := AdminOf(ctx, n, path)
	if err != nil {
		return err
	}
	id, err := identity.Create(ctx, admin, server)
	if err != nil {
		return err
	}
	encoded, err := json.Marshal(id)
	if err != nil {
		return err
	}
	if err := enableImagesIfNew(ctx, n, c); err != nil {
		return err
	}
	if _, err := c.SetIdentity(ctx,
		&proto.SetIdentityRequest{Identity: encoded, Operator: client.Operator()}); err != nil {
		return client.ExplainRefusal(n, err)
	}
	fmt.Fprintln(a.Stdout, "Moving pods is enabled on both servers. To see what would move: shimctl workloads")
	notes, err := addons.Spread(ctx, admin)
	if errors.Is(err, addons.ErrNotYet) {
		fmt.Fprintln(a.Stdout, "Waiting for k3s to create CoreDNS and Traefik.")
	}
	for began := time.Now(); errors.Is(err, addons.ErrNotYet) && time.Since(began) < addonsTimeout; {
		timers.Sleep(ctx, enableEvery)
		notes, err = addons.Spread(ctx, admin)
	}
	for _, note := range notes {
		fmt.Fprintln(a.Stdout, note)
	}
	if err != nil {
		return fmt.Errorf("spread CoreDNS and Traefik: %w; run this command again", err)
	}
	return nil
}

// enableImagesIfNew must precede SetIdentity, which removes the request of kineshim init --k3s.
func enableImagesIfNew(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
	r, err := c.Report(ctx, &proto.WorkloadsRequest{OnlyRequested: true})
	if err != nil || !r.GetRequested() {
		return client.ExplainRefusal(n, err)
	}
	return images.Enable(ctx, etcdserverpb.NewKVClient(n.Conn))
}

// enableIfRequested retries until the request is fulfilled or withdrawn. k3s may not be installed
// yet.
func enableIfRequested(ctx context.Context, a *command.App, path string) error {
	for last := ""; ctx.Err() == nil; timers.Sleep(ctx, enableEvery) {
		requested := true
		err := withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
			r, err := c.Report(ctx, &proto.WorkloadsRequest{OnlyRequested: true})
			requested = err != nil || r.GetRequested()
			return client.ExplainRefusal(n, err)
		})
		if err == nil && requested {
			err = enableWorkloads(ctx, a, path)
		}
		if err == nil {
			return nil
		}
		if err.Error() != last {
			last = err.Error()
			fmt.Fprintln(a.Stdout, "waiting to enable moving pods:", last)
		}
	}
	return nil
}

func disableWorkloads(ctx context.Context, a *command.App, path string) error {
	return withWorkloads(ctx, a, func(ctx context.Context, n *client.Node, c proto.WorkloadsControlClient) error {
		if _, err := c.SetIdentity(ctx, &proto.SetIdentityRequest{Operator: client.Operator()}); err != nil {
			return client.ExplainRefusal(n, err)
		}
		fmt.Fprintln(a.Stdout, "Moving pods is disabled on both servers.")
		admin, _, err := AdminOf(ctx, n, path)
		if err == nil {
			err = errors.Join(hold.Release(ctx, admin), identity.Delete(ctx, admin))
		}
		if err != nil {
			return fmt.Errorf("pods may still be held, and the service account kube-system/kineshim may still "+
				"exist: %w; run this command again", err)
		}
		return nil
	})
}
