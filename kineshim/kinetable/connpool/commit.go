package connpool

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// ErrInDoubt means that it isn't known whether a transaction is committed, or that it is committed
// but may be lost in a failover.
var ErrInDoubt = errors.New("it is not known whether the batch is durable")

// Synchronously runs f in a transaction whose commit waits for the standby. It returns an error if
// PostgreSQL reports that the commit didn't wait.
func Synchronously(ctx context.Context, conn *pgx.Conn, f func(pgx.Tx) error) error {
	tx, err := conn.Begin(ctx)
	if err != nil {
		return err
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) // no effect after a commit
	if _, err := tx.Exec(ctx, "SET LOCAL synchronous_commit = on"); err != nil {
		return err
	}
	if err := f(tx); err != nil {
		return err
	}
	delete(conn.PgConn().CustomData(), commitDoubt)
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("%w: %w", ErrInDoubt, err)
	}
	if doubt, ok := conn.PgConn().CustomData()[commitDoubt]; ok {
		return fmt.Errorf("%w: %v", ErrInDoubt, doubt)
	}
	return nil
}

// commitDoubt is the key under which a connection stores the warning that its last commit may be
// lost.
const commitDoubt = "kineshim.doubt"

// keepDoubt is the connections' OnNotice handler.
func keepDoubt(conn *pgconn.PgConn, n *pgconn.Notice) {
	if LostSync(n.Routine, n.Message) {
		conn.CustomData()[commitDoubt] = n.Message
	}
}

// LostSync reports whether a warning means that a commit didn't wait for its standby: "canceling
// wait for synchronous replication due to user request", or its variant for a terminated session.
// The text may be in any language, but the function that reports it is always the same.
func LostSync(routine, message string) bool {
	return routine == "SyncRepWaitForLSN" || strings.Contains(message, "synchronous replication")
}
