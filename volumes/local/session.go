// Package local connects the other packages of volumes to this server's kineshim and k3s. It has the job of
// kineshim-volumes.service, and the work behind shimctl volumes.
package local

import (
	"context"
	"fmt"
	"io"
	"path/filepath"

	"kineshim/backup/backupflags"
	"kineshim/backup/destination"
	"kineshim/internal/rootjob"
	"kineshim/volumes"
	"kineshim/volumes/backups"
	"kineshim/workloads/kube"
	"kineshim/workloads/kubeconfig"
)

// Progress is a line on a terminal.
type Progress interface {
	BytesSoFar(bytes int64)
	Clear()
}

// Machine is this server's files, and the console of this process.
type Machine struct {
	// Root is "/", except in tests.
	Root           string
	Stdin          io.Reader
	Stdout, Stderr io.Writer
	NewProgress    func(what string) Progress
}

// StateDir returns the directory with this server's records and work.
func (m Machine) StateDir() string { return filepath.Join(m.Root, volumes.StateDir) }

// Warn prints an error after which the work continues.
func (m Machine) Warn(err error) { fmt.Fprintln(m.Stderr, "shimctl: warning:", err) }

// Session is a Machine with a connection to its kineshim.
type Session struct {
	Machine
	Daemon *rootjob.Daemon
	// FindK3s sets Host and Kube.
	Host volumes.Host
	Kube *kube.Client
}

// Session returns a session that doesn't know k3s yet.
func (m Machine) Session(d *rootjob.Daemon) *Session { return &Session{Machine: m, Daemon: d} }

// FindK3s reads k3s's configuration and credentials.
func (s *Session) FindK3s() (err error) {
	if s.Kube, err = kubeconfig.K3sClient(s.Root); err != nil {
		return fmt.Errorf("backups of volumes need k3s on this server: %w", err)
	}
	s.Host, err = volumes.LoadHost(s.Root)
	return err
}

// Backups returns what makes and checks this server's backups.
func (s *Session) Backups() backups.Server {
	return backups.Server{Host: s.Host, KV: s.Daemon.KV(), Kube: s.Kube,
		Settings: func(ctx context.Context) (backups.Settings, error) {
			return s.settings(ctx, &backupflags.Destination{})
		}}
}

// Enabled reports whether the setting is on and has a destination, which a rehearsal doesn't.
func (s *Session) Enabled(ctx context.Context) (bool, error) {
	if s.Daemon.Status.GetBackup() == nil {
		return false, nil
	}
	return volumes.Enabled(ctx, s.Daemon.KV())
}

// Enable turns the setting on for both servers. It needs FindK3s.
func (s *Session) Enable(ctx context.Context) error {
	if err := volumes.SetEnabled(ctx, s.Daemon.KV(), true); err != nil {
		return err
	}
	s.UpdateConditions(ctx) // from now on, the daemon notices if the timer doesn't run
	return nil
}

// Disable turns the setting off for both servers.
func (s *Session) Disable(ctx context.Context) error {
	if err := volumes.SetEnabled(ctx, s.Daemon.KV(), false); err != nil {
		return err
	}
	if s.hasReported() {
		s.report(ctx, backups.Unobserved(backups.ErrOff))
	}
	return nil
}

// settings returns the daemon's current settings, which flags override.
func (s *Session) settings(ctx context.Context, flags *backupflags.Destination) (o backups.Settings, err error) {
	cfg, err := flags.NodeSettings(ctx, s.Daemon)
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
	if o.Key, err = flags.Key(s.Stdin, cfg.BackupKeyFile); err != nil {
		return o, err
	}
	if o.Destination, err = destination.ReadWith(o.Backup, flags.ReadFile); err != nil {
		return o, err
	}
	o.Destination.Versions = flags.Versions
	o.CacheDir = filepath.Join(s.StateDir(), "cache")
	o.Outage = func(cause error) { s.Warn(fmt.Errorf("waiting for the destination: %w", cause)) }
	o.DataDir = filepath.Dir(s.Daemon.Socket) // only its owner matters

	status, err := s.Daemon.CurrentStatus(ctx)
	if err != nil {
		return o, err
	}
	o.Cluster = status.GetClusterId()
	o.Primary = status.GetPrimary() == status.GetNode()
	return o, nil
}
