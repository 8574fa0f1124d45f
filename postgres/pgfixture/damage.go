package pgfixture

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"

	"kineshim/postgres"
	"kineshim/postgres/pgpage"
	"kineshim/postgres/pgsession"
)

// In runs statements in a database, one by one, in one superuser session.
func (n *Node) In(ctx context.Context, database string, statements ...string) {
	n.T.Helper()
	conn := n.Session(ctx, database)
	defer pgsession.CloseSession(conn)
	for _, sql := range statements {
		Check(n.T, sql, pgsession.Execute(ctx, conn, sql))
	}
}

// ValueIn is Value in any database.
func (n *Node) ValueIn(ctx context.Context, database, query string) string {
	n.T.Helper()
	conn := n.Session(ctx, database)
	defer pgsession.CloseSession(conn)
	return Value(n.T, ctx, conn, query)
}

// Amcheck has pg_amcheck compare a primary's indexes in a database with their tables.
func (n *Node) Amcheck(ctx context.Context, database string) error {
	cmd := exec.CommandContext(ctx, filepath.Join(n.Config.BinDir, "pg_amcheck"), "--install-missing", "--heapallindexed",
		"-h", n.Config.SocketDir, "-p", strconv.Itoa(n.Config.Port), "-U", postgres.Superuser, database)
	cmd.Env = append(os.Environ(), "PGPASSWORD="+TestSecrets.Superuser)
	if out, err := cmd.CombinedOutput(); err != nil {
		return fmt.Errorf("pg_amcheck: %w: %s", err, out)
	}
	return nil
}

// Restart stops a node after a checkpoint, calls stopped, and starts it as a standby that doesn't
// stream. That empties shared_buffers.
func (n *Node) Restart(ctx context.Context, stopped func()) {
	n.T.Helper()
	n.In(ctx, "postgres", "CHECKPOINT")
	Check(n.T, "stop", n.StopImmediate(ctx))
	stopped()
	Check(n.T, "start", n.Start(ctx, nil))
}

// ZeroPage overwrites a page of a file in the data directory.
func (n *Node) ZeroPage(file string, page int64) {
	n.T.Helper()
	f, err := os.OpenFile(filepath.Join(n.Config.DataDir, file), os.O_WRONLY, 0)
	Check(n.T, "open", err)
	defer f.Close()
	_, err = f.WriteAt(make([]byte, pgpage.Size), page*pgpage.Size)
	Check(n.T, "write", err)
}

// TakeOver promotes a standby once it has all WAL of its primary, which is stopped.
func (n *Node) TakeOver(ctx context.Context, primary *Node, epoch uint64) {
	n.T.Helper()
	primary.In(ctx, "postgres", "CHECKPOINT")
	n.AwaitReplayed(ctx, primary.MustObserve(ctx).FlushLSN)
	Check(n.T, "stop", primary.StopImmediate(ctx))
	n.MakePrimary(ctx, epoch)
}
