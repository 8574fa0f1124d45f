// Package machine connects package restarts to this server: its kineshim, systemd, files and pods.
package machine

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/process/service"
	"kineshim/internal/rootjob"
	"kineshim/restarts"
	"kineshim/status/checks"
	"kineshim/volumes"
	"kineshim/workloads/rules"
)

const (
	kineshimUnit, k3sUnit = "kineshim.service", "k3s.service"
	// checkTimeout limits a check that a hung disk or API server could block.
	checkTimeout = time.Minute
)

// packageLocks are held while dpkg, apt or rpm change the system.
var packageLocks = []string{"/var/lib/dpkg/lock-frontend", "/var/lib/dpkg/lock", "/var/lib/rpm/.rpm.lock"}

// Server is this machine. It implements restarts.Server.
type Server struct {
	*rootjob.Daemon
	// Root is "/", except in tests.
	Root string
	// Log gets the job's actions.
	Log io.Writer
	// ConfirmHealthy implements RequireHealthy.
	ConfirmHealthy func(ctx context.Context, ignore func(health.Condition) bool) error
	// FindRenewals examines the certificates below root. The next update window ends at deadline.
	FindRenewals func(cfg config.Node, root string, now, deadline time.Time) (Renewals, error)

	bootID string
	// rebootRisk is the last result of a check that lists all pods, from riskChecked.
	rebootRisk  string
	riskChecked time.Time
	// pods is the last result of Pods, from podsListed.
	pods       *rules.Cluster
	podsListed time.Time
}

// Store returns the cluster's store of requests. It is valid until the next Refresh.
func (s *Server) Store() restarts.Store {
	return restarts.Store{KV: s.KV(), Cluster: s.Status.GetClusterId()}
}

func (s *Server) View(ctx context.Context) (restarts.View, error) {
	if err := s.Refresh(ctx); err != nil {
		return restarts.View{}, err
	}

	st := s.Status
	v := restarts.View{
		Cluster: st.GetClusterId(), Self: st.GetNode(), Primary: st.GetPrimary(), Standby: st.OtherData(st.GetPrimary()),
		Instances: map[string]string{}, BootID: s.bootID,
	}
	for _, n := range st.GetNodes() {
		v.Instances[n.GetName()] = n.GetState().GetInstance()
	}

	if v.Primary == "" || v.Instances[v.Self] == "" {
		return v, errors.New("kineshim is still starting: see shimctl status")
	}
	return v, nil
}

func (s *Server) RequireHealthy(ctx context.Context, ignore func(health.Condition) bool) error {
	return s.ConfirmHealthy(ctx, ignore)
}

// RequireQuiet covers what the health report doesn't. That has pauses and maintenance.
func (s *Server) RequireQuiet(ctx context.Context) error {
	if busy := s.Status.GetBusy(); busy != "" {
		return fmt.Errorf("%s is busy: %s", s.Self(), busy)
	}
	return errors.Join(s.requireSettledUnits(ctx), s.requireNoInstallation(), s.requireNoVolumeOperation(ctx))
}

func (s *Server) requireSettledUnits(ctx context.Context) error {
	for _, name := range []string{kineshimUnit, k3sUnit} {
		unit, err := service.ShowUnit(ctx, name, "ActiveState", "Job")
		if err != nil {
			return err
		}

		switch state := unit["ActiveState"]; {
		case state != "active" && state != "inactive":
			return fmt.Errorf("%s on %s is %s", name, s.Self(), state)
		case unit["Job"] != "": // also as soon as a shutdown begins
			return fmt.Errorf("%s on %s is about to start or stop", name, s.Self())
		}
	}
	return nil
}

func (s *Server) requireNoInstallation() error {
	for _, path := range packageLocks {
		switch locked, err := fsutil.IsLocked(filepath.Join(s.Root, path)); {
		case err != nil:
			return err
		case locked:
			return fmt.Errorf("%s is installing packages", s.Self())
		}
	}
	return nil
}

func (s *Server) requireNoVolumeOperation(ctx context.Context) error {
	host := volumes.Host{StateDir: filepath.Join(s.Root, volumes.StateDir)}
	switch running, err := host.RunsOperation(); {
	case err != nil:
		return err
	case running:
		return fmt.Errorf("%s is moving or restoring volumes", s.Self())
	}

	// An interrupted operation's journal can outlive its claim. While it matters, the health report fails.
	journals, err := volumes.LoadJournals(ctx, s.KV())
	for _, j := range journals {
		if j.Running(time.Now()) {
			return fmt.Errorf("%s is moving or restoring volumes", j.Target.Server)
		}
	}
	return err
}

// RequireStartable asks the installed kineshim, which may be newer than the running one.
func (s *Server) RequireStartable(ctx context.Context, action restarts.Action) error {
	if err := checks.RequireRecentVersions(s.Status); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	if action == restarts.K3s && !service.UnitKnown(ctx, k3sUnit) {
		return errors.New("systemd has no " + k3sUnit + ": leave out --k3s")
	}

	shimctl, err := os.Executable()
	if err != nil {
		return err
	}
	kineshim := filepath.Join(filepath.Dir(shimctl), "kineshim")

	out, err := exec.CommandContext(ctx, kineshim, "--config", config.DefaultNodeFile, "--check").CombinedOutput()
	if err != nil {
		return fmt.Errorf("kineshim --check: %w: %s", err, strings.TrimSpace(string(out)))
	}
	return nil
}

func (s *Server) RequireUninhibited(ctx context.Context, action restarts.Action) error {
	if action != restarts.Reboot {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, checkTimeout)
	defer cancel()
	locks, err := service.ShutdownLocks(ctx)
	if err != nil || len(locks) == 0 {
		return err
	}
	return fmt.Errorf("%s blocks a reboot of %s: let it finish, or stop it. See systemd-inhibit --list there",
		locks[0], s.Self())
}

func (s *Server) Begin(ctx context.Context, action restarts.Action) error {
	fmt.Fprintln(s.Log, "rolling restart: it is this server's turn to", action.Verb())

	// The action is already recorded, so a stop of this unit must not interrupt the call.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), checkTimeout)
	defer cancel()

	switch action {
	case restarts.Reboot:
		return service.BeginReboot(ctx)
	case restarts.K3s:
		return service.BeginRestart(ctx, k3sUnit, kineshimUnit) // so a new instance implies both
	}
	return service.BeginRestart(ctx, kineshimUnit)
}
