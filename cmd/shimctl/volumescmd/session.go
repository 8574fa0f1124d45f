package volumescmd

import (
	"context"
	"fmt"
	"path/filepath"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/backup/backupflags"
	"kineshim/backup/destination"
	"kineshim/cmd/shimctl/configcmd"
	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// hostRoot is the root directory of this server's files. Only tests change it.
var hostRoot = "/"

func stateDir() string { return filepath.Join(hostRoot, volumes.StateDir) }

// session is a connection to the local server.
type session struct {
	app  *command.App
	node *client.Node
	kv   etcdserverpb.KVClient
	// findK3s sets these.
	host volumes.Host
	kube *kube.Client
}

type handler = func(ctx context.Context, s *session, args []string) error

func newSession(a *command.App, n *client.Node) *session {
	return &session{app: a, node: n, kv: etcdserverpb.NewKVClient(n.Conn)}
}

// withNode connects to the daemon only.
func withNode(a *command.App, f handler) command.RunE {
	return command.Run(func(ctx context.Context, args []string) error {
		if err := a.RequireLocal("volumes are on the servers' own disks"); err != nil {
			return err
		}
		n, err := a.Open(ctx)
		if err != nil {
			return err
		}
		defer n.Close()
		return f(ctx, newSession(a, n), args)
	})
}

// withSession connects to the daemon and to k3s.
func withSession(a *command.App, f handler) command.RunE {
	return withNode(a, func(ctx context.Context, s *session, args []string) error {
		if err := s.findK3s(); err != nil {
			return err
		}
		return f(ctx, s, args)
	})
}

func (s *session) findK3s() (err error) {
	if s.kube, err = kubeconfig.K3sClient(hostRoot); err != nil {
		return fmt.Errorf("backups of volumes need k3s on this server: %w", err)
	}
	s.host, err = volumes.LoadHost(hostRoot)
	return err
}

func (s *session) server() backups.Server {
	return backups.Server{Host: s.host, KV: s.kv, Kube: s.kube,
		Settings: func(ctx context.Context) (backups.Settings, error) {
			return s.settings(ctx, &backupflags.Destination{})
		}}
}

// enabled reports whether the setting is on and has a destination, which a rehearsal doesn't.
func (s *session) enabled(ctx context.Context) (bool, error) {
	if s.node.Status.GetBackup() == nil {
		return false, nil
	}
	return volumes.Enabled(ctx, s.kv)
}

// settings returns the daemon's current settings, which flags override.
func (s *session) settings(ctx context.Context, flags *backupflags.Destination) (o backups.Settings, err error) {
	cfg, err := configcmd.BackupSettings(ctx, s.app, s.node, flags)
	if err != nil {
		return o, err
	}
	if cfg.Backup.To == "" && flags.To == "" {
		return o, backups.ErrOff
	}
	if o.Backup, err = flags.Over(cfg.Backup); err != nil {
		return o, err
	}
	o.Backup = o.Backup.WithDefaults()
	if o.Key, err = flags.Key(s.app.Stdin, cfg.BackupKeyFile); err != nil {
		return o, err
	}
	if o.Destination, err = destination.ReadWith(o.Backup, flags.ReadFile); err != nil {
		return o, err
	}
	o.Destination.Versions = flags.Versions
	o.CacheDir = filepath.Join(stateDir(), "cache")
	o.Outage = func(cause error) { s.warn(fmt.Errorf("waiting for the destination: %w", cause)) }
	o.DataDir = filepath.Dir(s.node.Address) // only its owner matters
	ctx, cancel := context.WithTimeout(ctx, s.app.Timeout)
	defer cancel()
	status, err := s.node.Control.Status(ctx, &proto.StatusRequest{})
	if err != nil {
		return o, client.ExplainCallError(s.node.Address, err)
	}
	o.Cluster = status.GetClusterId()
	o.Primary = status.GetPrimary() == status.GetNode()
	return o, nil
}
