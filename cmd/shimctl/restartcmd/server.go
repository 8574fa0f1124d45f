package restartcmd

import (
	"context"
	"fmt"
	"time"

	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/cmd/shimctl/statuscmd"
	"kineshim/doctor"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/process/service"
	"kineshim/restarts/machine"
)

// server is this machine, and the console.
type server struct {
	*machine.Server
	app *command.App
}

// newMachine returns this machine, without a connection.
func newMachine(a *command.App) *machine.Server {
	return &machine.Server{
		Root: "/", Log: a.Stderr,
		ConfirmHealthy: func(ctx context.Context, ignore func(health.Condition) bool) error {
			return statuscmd.RequireHealthy(ctx, a, ignore)
		},
		FindRenewals: func(cfg config.Node, root string, now, deadline time.Time) (machine.Renewals, error) {
			found, err := doctor.FindRenewals(cfg, root, now, deadline)
			return machine.Renewals(found), err
		},
	}
}

func open(ctx context.Context, a *command.App) (*server, error) {
	if a.IsRemote() {
		return nil, exitcode.Errorf(exitcode.Usage, "this command isn't available remotely: run it on a server, as root")
	}

	d, err := a.OpenDaemon(ctx)
	if err != nil {
		return nil, err
	}

	s := &server{newMachine(a), a}
	s.Daemon = d
	return s, nil
}

// triggerJob saves the wait for this server's timer.
func (s *server) triggerJob(ctx context.Context) {
	if err := service.TriggerUnit(ctx, healthcode.RestartUnit); err != nil {
		fmt.Fprintln(s.app.Stderr, "warning:", err)
	}
}
