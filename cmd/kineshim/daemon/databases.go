package daemon

import (
	"context"
	"errors"

	"kineshim/node/databases"
)

// newDatabaseAPI creates the server of shimctl database, which the control socket and the peer port share.
func (n *node) newDatabaseAPI() *databases.Primary {
	return &databases.Primary{
		Data: n.databases(), Settings: n.settings, File: n.config.File, Current: n.config.Current, Log: n.log,
		Await: func(ctx context.Context) error {
			if server := n.applications.Load(); server != nil {
				return server.AwaitDatabases(ctx)
			}
			return errors.New("the port for applications isn't open: see shimctl status")
		},
	}
}
