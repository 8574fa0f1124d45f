package appdump

import (
	"context"
	"fmt"

	"kineshim/internal/walpace"
	"kineshim/postgres/pgsession"
)

// analyze collects the statistics of a loaded database, without which its first queries get bad plans.
// ANALYZE sets hint bits, so it is paced like a vacuum.
func (d Databases) analyze(ctx context.Context, conninfo, user string) error {
	pace := walpace.Backlog(d.Postgres.CommitBacklog).UpTo(walpace.Fastest)
	err := pace(ctx, func(ctx context.Context, rate walpace.Rate) error {
		conn, err := connectToLoad(ctx, conninfo, user)
		if err != nil {
			return err
		}
		defer pgsession.CloseSession(conn)

		if err := pgsession.Execute(ctx, conn, rate.SQL()); err != nil {
			return err
		}
		return pgsession.Execute(ctx, conn, "ANALYZE")
	})

	// An expression in the application's own statistics may fail. That must not prevent a restore.
	if err == nil || (isDumpsFault(err) && ctx.Err() == nil) {
		return nil
	}
	return fmt.Errorf("collect statistics: %w", err)
}
