// Package doctorcmd has the command doctor, which runs the checks of package doctor and prints
// their report.
package doctorcmd

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"path/filepath"
	"syscall"

	"github.com/spf13/cobra"
	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/backupconfig"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/databases/declared"
	"kineshim/doctor"
	"kineshim/internal/config"
	"kineshim/internal/version"
	"kineshim/proto"
	"kineshim/workloads/hold"
	"kineshim/workloads/kubeconfig"
)

// NewDoctor returns the command doctor.
func NewDoctor(a *command.App) *cobra.Command {
	path := config.DefaultNodeFile
	display := Display{Format: command.Table}
	var submit bool
	cmd := &cobra.Command{
		Use:         "doctor",
		Short:       "check this server and suggest fixes",
		Annotations: map[string]string{command.OnlyHere: ""},
		Long: `doctor checks a server for problems, including those that would only appear during a failover. It
covers the configuration, enrollment and certificates, connectivity and latency to the other two
machines, clocks, address conflicts, the disk, PostgreSQL, virtual addresses, systemd, and the
running kineshim. It changes nothing and takes at most 15 seconds. Run it as root on both servers.

It prints each problem, as warn (works, but should be improved) or FAIL (doesn't work, or won't when
it is needed), with a code for shimctl explain. It counts the other results: ok, and skip for what
wasn't tested.

The exit code is 1 if any check failed, otherwise 0.`,
		Example: `  sudo shimctl doctor
  sudo shimctl doctor --config /srv/kineshim.yaml
  sudo shimctl doctor -o json | jq -r '.findings[] | select(.level == "fail") | .found'`,
		Args: command.NoArgs,
		RunE: command.Run(func(ctx context.Context, _ []string) error { return runDoctor(ctx, a, path, display, submit) }),
	}
	cmd.Flags().StringVar(&path, "config", path, "`path` of the server's configuration file")
	cmd.Flags().VarP(&display.Format, "output", "o", "output format")
	cmd.Flags().BoolVar(&display.Wide, "wide", false, "also list the checks that passed or were skipped")
	cmd.Flags().BoolVar(&submit, "submit", false,
		"do what kineshim-checks.timer does: hold pods, run the checks that need root, and hand the results to kineshim")
	return cmd
}

func runDoctor(ctx context.Context, a *command.App, path string, display Display, submit bool) error {
	path, err := filepath.Abs(path) // for commands in the report, which run elsewhere
	if err != nil {
		return err
	}
	a.DropCredentials() // doctor checks this machine
	probes, done := localProbes(a)
	defer done()

	if submit {
		return runJobs(ctx, a, path, probes)
	}
	r := doctor.Run(ctx, path, probes)
	if ctx.Err() != nil {
		return errors.New("interrupted")
	}
	return ShowReport(a.Stdout, r, display)
}

func localProbes(a *command.App) (probes doctor.Probes, done func()) {
	probes, done = doctor.Local()
	probes.Root = "/"
	probes.Version = version.Version
	probes.StatusOf = func(ctx context.Context, socket string) (*proto.StatusResponse, error) {
		return statusOf(ctx, a, socket)
	}
	probes.KeysOf = func(ctx context.Context, socket string) (etcdserverpb.KVClient, func(), error) {
		return keysOf(ctx, a, socket)
	}
	return probes, done
}

// runJobs does the work of kineshim-checks.service.
func runJobs(ctx context.Context, a *command.App, path string, probes doctor.Probes) error {
	feed, err := doctor.NewFeed(ctx, path, probes)
	if err != nil || !feed.Running {
		return err
	}

	a.Sockets = []string{feed.Config.ControlSocket} // with --socket, that may be another cluster than k3s's
	return a.RunJobs(ctx, feed.Job(), hold.Job(feed.Config, probes.Root), backupconfig.HostFilesJob(),
		declared.Job(kubeconfig.K3sAdmin))
}

// statusOf requests the status of the configured kineshim, or of the one behind the first --socket.
func statusOf(ctx context.Context, a *command.App, socket string) (*proto.StatusResponse, error) {
	if len(a.Sockets) > 0 {
		socket = a.Sockets[0]
	}
	c, err := (&net.Dialer{}).DialContext(ctx, "unix", socket)
	switch {
	case errors.Is(err, fs.ErrNotExist), errors.Is(err, syscall.ECONNREFUSED):
		return nil, fmt.Errorf("%s: %w", socket, doctor.ErrNotRunning)
	case err == nil:
		_ = c.Close()
	}
	n, err := a.Ask(ctx, socket)
	if err != nil {
		return nil, err
	}
	defer n.Close()
	return n.Status, nil
}

// keysOf connects to the etcd API of the configured kineshim. With --socket, that may be another
// cluster than k3s's, so it isn't used.
func keysOf(ctx context.Context, a *command.App, socket string) (etcdserverpb.KVClient, func(), error) {
	n, err := a.Ask(ctx, socket)
	if err != nil {
		return nil, nil, err
	}
	return etcdserverpb.NewKVClient(n.Conn), n.Close, nil
}
