// Package imagescmd has the command shimctl images.
package imagescmd

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/cli/abridge"
	"kineshim/internal/health"
	"kineshim/k3s/k3sconfig"
	"kineshim/k3s/k3ssetup"
	"kineshim/status/hostreport"
	"kineshim/volumes"
	"kineshim/workloads/identity"
	"kineshim/workloads/images"
	"kineshim/workloads/kubeconfig"
)

const (
	// validFor lasts until the next run has ended.
	validFor = images.RunTimeout + 5*time.Minute
	// maxListed limits the images in the health report.
	maxListed = 5
)

// hostRoot is the root directory of this server's files. Only tests change it.
var hostRoot = "/"

// session is a connection to the local server.
type session struct {
	app  *command.App
	node *client.Node
	kv   etcdserverpb.KVClient
}

func newSession(a *command.App, n *client.Node) session {
	return session{app: a, node: n, kv: etcdserverpb.NewKVClient(n.Conn)}
}

// NewImages returns the command images.
func NewImages(a *command.App) *cobra.Command {
	var scheduled bool
	pull := newCommand(a, "pull", "pull this server's missing images now, and list those that fail",
		func(s session, ctx context.Context) error { return s.pull(ctx, false) })
	now := pull.RunE
	timer := command.Run(func(ctx context.Context, _ []string) error {
		return a.RunScheduled(ctx, func(n *client.Node) error { return newSession(a, n).pull(ctx, true) })
	})
	pull.RunE = func(cmd *cobra.Command, args []string) error {
		if scheduled && !a.IsRemote() {
			return timer(cmd, args)
		}
		return now(cmd, args)
	}

	pull.Flags().BoolVar(&scheduled, "scheduled", false,
		"for the timer: back off after failures, and report only to shimctl status")
	return command.Group("images", "keep the images of movable pods on both servers",
		newCommand(a, "enable", "pull them every two minutes, on both servers", session.enable),
		newCommand(a, "disable", "stop pulling them, on both servers", session.disable), pull)
}

func newCommand(a *command.App, use, short string, run func(session, context.Context) error) *cobra.Command {
	return &cobra.Command{
		Use: use, Short: short, Example: "  sudo shimctl images " + use, Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error {
			if a.IsRemote() {
				return exitcode.Errorf(exitcode.Usage, "images isn't available remotely: run it on a server, as root")
			}
			n, err := a.Open(ctx)
			if err != nil {
				return err
			}
			defer n.Close()
			return run(newSession(a, n), ctx)
		}),
	}
}

func (s session) enable(ctx context.Context) error {
	if _, err := kubeconfig.K3sClient(hostRoot); err != nil {
		return fmt.Errorf("pulling images needs k3s on this server: %w", err)
	}
	switch id, err := identity.Load(ctx, s.kv); {
	case err != nil:
		return err
	case id == nil:
		return errors.New("moving pods isn't enabled: first run sudo shimctl workloads enable")
	}
	if err := images.Enable(ctx, s.kv); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Stdout, "Pulling images is enabled on both servers, and starts within two minutes.")
	return nil
}

func (s session) disable(ctx context.Context) error {
	if err := images.Disable(ctx, s.kv); err != nil {
		return err
	}
	fmt.Fprintln(s.app.Stdout, "Pulling images is disabled on both servers. Pulled images are kept.")
	return nil
}

var errDisabled = errors.New("pulling images isn't enabled: run sudo shimctl images enable")

func (s session) pull(ctx context.Context, scheduled bool) error {
	self := s.node.Status.GetNode()
	missing, failed := s.pullIfEnabled(ctx, scheduled)
	if scheduled && ctx.Err() != nil {
		return nil // kineshim is stopping
	}
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()
	switch err := hostreport.Submit(ctx, s.node.Conn, validFor, condition(self, missing, failed)); {
	case scheduled:
		return err
	case failed != nil || err != nil:
		return errors.Join(failed, err)
	case len(missing) > 0:
		return fmt.Errorf("%s lacks these images:\n  %s\n%s", self, strings.Join(missing, "\n  "), credentialsHint)
	}
	fmt.Fprintf(s.app.Stdout, "%s has the images of all pods that can move to it.\n", self)
	return nil
}

func (s session) pullIfEnabled(ctx context.Context, backOff bool) (missing []string, err error) {
	switch enabled, err := images.Enabled(ctx, s.kv); {
	case err != nil:
		return nil, err
	case !enabled:
		return nil, errDisabled
	}
	if k, err := k3sconfig.Inspect(hostRoot); err == nil && k3ssetup.RunsNoPods(k) { // it has no containerd
		return nil, nil
	}
	admin, err := kubeconfig.K3sClient(hostRoot)
	if err != nil {
		return nil, err
	}

	catalog, err := volumes.LoadCatalog(ctx, s.kv)
	if err != nil {
		return nil, err
	}
	backedUp := map[string]bool{}
	for uid, entry := range catalog {
		backedUp[uid] = entry.Last != nil
	}
	return images.Pull(ctx, admin, s.node.Status.GetNode(), backedUp, backOff)
}

const credentialsHint = "If the registry needs credentials, put them in /etc/rancher/k3s/registries.yaml, " +
	"and restart k3s. imagePullSecrets aren't read."

func condition(self string, missing []string, err error) health.Condition {
	switch {
	case err != nil && !errors.Is(err, errDisabled):
		return health.Unsure(health.ImageMissing, self, fmt.Sprintf("%s's images can't be checked: %v", self, err))
	case len(missing) == 0:
		return health.Pass(health.ImageMissing, self)
	}
	return health.Fail(health.ImageMissing, self, "%s lacks %d of the images that it needs for a failover.",
		self, len(missing)).Because(abridge.List(missing, maxListed)...).
		Do("Fix the cause, and retry on "+self+": sudo shimctl images pull", credentialsHint)
}
