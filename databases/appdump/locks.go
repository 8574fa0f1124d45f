package appdump

import (
	"context"
	"errors"
	"fmt"

	"kineshim/postgres/pgsession"
	pb "kineshim/proto"
)

// lockPolicy says when a dump is terminated for the sake of another session.
type lockPolicy struct {
	// terminate returns the query that does it.
	terminate func(applicationName string) string
	// err is then the dump's error.
	err error
}

var (
	yieldLocks = lockPolicy{pgsession.TerminateIfBlocking, pb.ErrDumpYielded}
	// In a deadlock, one of the two must fail, and a dump is easier to repeat than a migration.
	keepLocks = lockPolicy{
		pgsession.TerminateIfDeadlocked,
		errors.New("it was in a deadlock with the application, which is changing its tables: try again"),
	}
)

// watchLocks runs a dump whose session has that name, and applies the policy to it. Killing pg_dump
// wouldn't be enough: a session that waits for a lock doesn't notice that its client is gone.
func (d Databases) watchLocks(
	ctx context.Context, policy lockPolicy, session string, dump func(context.Context) error,
) error {
	conn, err := d.Postgres.Process.ConnectToInspect(ctx, "postgres")
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)

	ctx, abort := context.WithCancelCause(ctx)
	defer abort(nil)
	check := func() {
		ctx, cancel := context.WithTimeout(ctx, watchTimeout)
		defer cancel()

		var terminated bool
		if _, err := pgsession.QueryJSON(ctx, conn, policy.terminate(session), &terminated); err != nil {
			abort(fmt.Errorf("look for sessions that wait for the dump: %w", err))
		} else if terminated {
			abort(policy.err)
		}
	}

	err = pgsession.WatchLocks(check, func() error { return dump(ctx) })
	if err != nil && ctx.Err() != nil {
		return context.Cause(ctx)
	}
	return err
}
