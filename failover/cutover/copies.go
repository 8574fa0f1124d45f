package cutover

import (
	"context"

	"kineshim/failover/datanode"
	"kineshim/postgres/pgserver"
	"kineshim/postgres/pgupgrade"
)

// Copies implements datanode.Copies for a real PostgreSQL.
type Copies struct {
	Server *pgserver.Server
	// New returns the copy under a major version; 0 means the one that exists already.
	New func(major int) (*pgupgrade.Successor, error)
	// DataDir is the node's data directory, and PostgresDir is PostgreSQL's.
	DataDir, PostgresDir string
}

// Open implements datanode.Copies.
func (c Copies) Open(major int) (datanode.Copy, error) {
	successor, err := c.New(major)
	if err != nil {
		return nil, err
	}
	return successor, nil
}

// Exists implements datanode.Copies.
func (c Copies) Exists() bool { return pgupgrade.Exists(c.PostgresDir, c.DataDir) }

// CanRun implements datanode.Copies.
func (c Copies) CanRun(ctx context.Context, major int) error {
	_, err := c.Server.ProgramsOf(ctx, major)
	return err
}

// TerminateBlockers implements datanode.Copies.
func (c Copies) TerminateBlockers(ctx context.Context) (sessions int, err error) {
	return pgupgrade.TerminateBlockers(ctx, c.Server.Superuser)
}

// CleanSource implements datanode.Copies.
func (c Copies) CleanSource(ctx context.Context) (sessions int, err error) {
	if sessions, err = pgupgrade.TerminateSessions(ctx, c.Server.Superuser); err != nil {
		return 0, err
	}
	return sessions, pgupgrade.Clean(ctx, c.Server.Superuser)
}
