package restartcmd

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/statuscmd"
	"kineshim/internal/config"
	"kineshim/internal/fsutil"
	"kineshim/internal/health"
	"kineshim/internal/process/service"
	"kineshim/proto"
	"kineshim/restarts"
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

// server is this machine. It implements restarts.Server.
type server struct {
	app *command.App
	// root is "/", except in tests.
	root   string
	bootID string

	// node is nil if the last refresh has failed. status is from the last one that succeeded.
	node   *client.Node
	status *proto.StatusResponse
	// rebootRisk is the last result of a check that lists all pods, from riskChecked.
	rebootRisk  string
	riskChecked time.Time
	// pods is the last result of Pods, from podsListed.
	pods       *rules.Cluster
	podsListed time.Time
}

func open(ctx context.Context, a *command.App) (*server, error) {
	if a.IsRemote() {
		return nil, exitcode.Errorf(exitcode.Usage, "this command isn't available remotely: run it on a server, as root")
	}

	n, err := a.Open(ctx)
	if err != nil {
		return nil, err
	}
	return &server{app: a, root: "/", node: n, status: n.Status}, nil
}

func (s *server) close() {
	if s.node != nil {
		s.node.Close()
	}
}

// refresh gets the status, and reconnects if necessary.
func (s *server) refresh(ctx context.Context) error {
	status, err := s.app.Poll(ctx, &s.node)
	if err == nil {
		s.status = status
	}
	return err
}

func (s *server) store() restarts.Store {
	return restarts.Store{KV: etcdserverpb.NewKVClient(s.node.Conn), Cluster: s.status.GetClusterId()}
}

func (s *server) View(ctx context.Context) (restarts.View, error) {
	if err := s.refresh(ctx); err != nil {
		return restarts.View{}, err
	}

	st := s.status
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

func (s *server) RequireHealthy(ctx context.Context, ignore func(health.Condition) bool) error {
	return statuscmd.RequireHealthy(ctx, s.app, ignore)
}

// RequireQuiet covers what the health report doesn't. That has pauses and maintenance.
func (s *server) RequireQuiet(ctx context.Context) error {
	if busy := s.status.GetBusy(); busy != "" {
		return fmt.Errorf("%s is busy: %s", s.status.GetNode(), busy)
	}
	return errors.Join(s.requireSettledUnits(ctx), s.requireNoInstallation(), s.requireNoVolumeOperation(ctx))
}

func (s *server) requireSettledUnits(ctx context.Context) error {
	for _, name := range []string{kineshimUnit, k3sUnit} {
		unit, err := service.ShowUnit(ctx, name, "ActiveState", "Job")
		if err != nil {
			return err
		}

		switch state := unit["ActiveState"]; {
		case state != "active" && state != "inactive":
			return fmt.Errorf("%s on %s is %s", name, s.status.GetNode(), state)
		case unit["Job"] != "": // also as soon as a shutdown begins
			return fmt.Errorf("%s on %s is about to start or stop", name, s.status.GetNode())
		}
	}
	return nil
}

func (s *server) requireNoInstallation() error {
	for _, path := range packageLocks {
		switch locked, err := fsutil.IsLocked(filepath.Join(s.root, path)); {
		case err != nil:
			return err
		case locked:
			return fmt.Errorf("%s is installing packages", s.status.GetNode())
		}
	}
	return nil
}

func (s *server) requireNoVolumeOperation(ctx context.Context) error {
	host := volumes.Host{StateDir: filepath.Join(s.root, volumes.StateDir)}
	switch running, err := host.RunsOperation(); {
	case err != nil:
		return err
	case running:
		return fmt.Errorf("%s is moving or restoring volumes", s.status.GetNode())
	}

	// An interrupted operation's journal can outlive its claim. While it matters, the health report fails.
	journals, err := volumes.LoadJournals(ctx, s.store().KV)
	for _, j := range journals {
		if j.Running(time.Now()) {
			return fmt.Errorf("%s is moving or restoring volumes", j.Target.Server)
		}
	}
	return err
}

// RequireStartable asks the installed kineshim, which may be newer than the running one.
func (s *server) RequireStartable(ctx context.Context, action restarts.Action) error {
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

func (s *server) RequireUninhibited(ctx context.Context, action restarts.Action) error {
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
		locks[0], s.status.GetNode())
}

func (s *server) Begin(ctx context.Context, action restarts.Action) error {
	fmt.Fprintln(s.app.Stderr, "rolling restart: it is this server's turn to", action.Verb())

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
