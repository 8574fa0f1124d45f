// Package databasecmd has the command database, which manages the applications' databases.
package databasecmd

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/spf13/cobra"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/cmd/shimctl/internal/client"
	"kineshim/cmd/shimctl/internal/command"
	"kineshim/proto"
)

// callTimeout allows for a change of the settings on all members, and for PostgreSQL's work.
const callTimeout = 3 * time.Minute

// NewDatabase returns the command database.
func NewDatabase(a *command.App) *cobra.Command {
	return command.Group("database", "manage PostgreSQL databases for applications, on either server",
		newCreate(a), newList(a), newPsql(a), newImport(a), newExport(a), newDrop(a), newAllow(a), newDisallow(a))
}

// session is a command's connection to the local node.
type session struct {
	*command.App
	node *client.Node
	api  proto.DatabasesClient
}

func withSession(a *command.App, f func(context.Context, session, []string) error) command.RunE {
	return command.Run(func(ctx context.Context, args []string) error {
		if a.IsRemote() {
			return errors.New("databases aren't managed remotely: run sudo shimctl database on a server")
		}
		n, err := a.Open(ctx)
		if err != nil {
			return err
		}
		defer n.Close()
		err = f(ctx, session{a, n, proto.NewDatabasesClient(n.Conn)}, args)
		switch s, fromNode := status.FromError(err); {
		case !fromNode:
			return err
		case s.Code() == codes.Unknown:
			return errors.New(s.Message())
		}
		return client.ExplainRefusal(n, err)
	})
}

func (s session) withTimeout(ctx context.Context) (context.Context, context.CancelFunc) {
	return context.WithTimeout(ctx, max(s.Timeout, callTimeout))
}

func (s session) note(lines ...string) {
	for _, line := range lines {
		fmt.Fprintln(s.Stderr, line)
	}
}

func oneName(cmd *cobra.Command, args []string) error {
	if len(args) != 1 {
		return fmt.Errorf("%s takes the name of one database, got %d arguments", cmd.Name(), len(args))
	}
	return nil
}
