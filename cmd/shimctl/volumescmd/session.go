package volumescmd

import (
	"context"
	"errors"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/volumes/local"
)

// hostRoot is the root directory of this server's files. Only tests change it.
var hostRoot = "/"

func newMachine(a *command.App) local.Machine {
	return local.Machine{
		Root: hostRoot, Stdin: a.Stdin, Stdout: a.Stdout, Stderr: a.Stderr,
		NewProgress: func(what string) local.Progress { return a.NewProgress(what) },
	}
}

// session is a connection to the local server.
type session struct {
	*local.Session
	app *command.App
}

type handler = func(ctx context.Context, s *session, args []string) error

func newSession(a *command.App, n *client.Node) *session {
	return &session{newMachine(a).Session(a.Daemon(n)), a}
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

		return withExitCode(f(ctx, newSession(a, n), args))
	})
}

func withExitCode(err error) error {
	if errors.As(err, new(local.MayRunError)) {
		return &exitcode.Error{Code: exitcode.Unsafe, Err: err}
	}
	return err
}

// withSession connects to the daemon and to k3s.
func withSession(a *command.App, f handler) command.RunE {
	return withNode(a, func(ctx context.Context, s *session, args []string) error {
		if err := s.FindK3s(); err != nil {
			return err
		}
		return f(ctx, s, args)
	})
}
