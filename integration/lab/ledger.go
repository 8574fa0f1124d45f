package lab

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/integration/harness/cluster"
	"kineshim/postgres/pgsession"
	"kineshim/testkit/wait"
)

const (
	// LedgerDatabase has the table ledger, with a row for each commit.
	LedgerDatabase = "chat"
	// commitEvery is the pause between two commits.
	commitEvery = 20 * time.Millisecond
	// commitTimeout is how long the application waits for a commit before it reconnects.
	commitTimeout = 2 * time.Second
	// resumesWithin is how long an armed cluster may take to let the application commit again. After a
	// full disk, it must first notice the free space.
	resumesWithin = time.Minute
)

// Ledger is an application that commits numbered rows through the virtual address. Unlike the keys,
// they have no copy in kineshim's memory. It needs Options.Databases.
type Ledger struct {
	application
	stop    context.CancelFunc
	working sync.WaitGroup
	commits atomic.Int64

	// The rows from first to before next were sent, each once. Only run uses these fields until Halt.
	first, next  int64
	acknowledged []int64
}

// StartLedger starts the application with an empty table. The caller must call Halt.
func (t *Trial) StartLedger() *Ledger {
	l := &Ledger{application: application{t, Client, LedgerDatabase}}
	l.gets("", "CREATE TABLE IF NOT EXISTS ledger (n bigint); DELETE FROM ledger")

	// An earlier trial's abandoned commit may still arrive, so no number is used again.
	l.first = time.Now().UnixMicro()
	l.next = l.first

	ctx, stop := context.WithCancel(t.ctx)
	l.stop = stop
	l.working.Go(func() { l.run(ctx) })
	return l
}

func (l *Ledger) run(ctx context.Context) {
	for wait.For(ctx, commitEvery) {
		connecting, cancel := context.WithTimeout(ctx, commitTimeout)
		conn, err := l.connect(connecting)
		cancel()
		if err == nil {
			l.commitUntilFailure(ctx, conn)
			pgsession.CloseSession(conn)
		}
	}
}

func (l *Ledger) commitUntilFailure(ctx context.Context, conn *pgconn.PgConn) {
	for wait.For(ctx, commitEvery) {
		row := l.next
		l.next++

		committing, cancel := context.WithTimeout(ctx, commitTimeout)
		err := pgsession.Execute(committing, conn, fmt.Sprintf("INSERT INTO ledger VALUES (%d)", row))
		cancel()
		if err != nil {
			return // the row may or may not exist
		}

		l.acknowledged = append(l.acknowledged, row)
		l.commits.Add(1)
	}
}

// AwaitCommit waits until one more commit is acknowledged.
func (l *Ledger) AwaitCommit() {
	before := l.commits.Load()
	l.untilTrue("the application commits", resumesWithin, func() bool { return l.commits.Load() > before })
}

// Halt stops the application.
func (l *Ledger) Halt() {
	l.stop()
	l.working.Wait()
}

// Check requires that both data nodes have each acknowledged row. Call it after Halt, when the
// cluster is armed.
func (l *Ledger) Check() {
	l.Logf("application: %d of %d commits were acknowledged", len(l.acknowledged), l.next-l.first)

	for _, node := range cluster.DataNodes {
		// A standby may have yet to replay the last rows.
		l.Until(node+" has the application's acknowledged rows", writeWithin, func(ctx context.Context) string {
			if err := l.hasAllRows(ctx, node); err != nil {
				return err.Error()
			}
			return ""
		})
	}
}

func (l *Ledger) hasAllRows(ctx context.Context, node string) error {
	text, err := l.QueryIn(ctx, node, LedgerDatabase, "SELECT string_agg(n::text, ' ') FROM public.ledger")
	if err != nil {
		return err
	}

	copies := map[string]int{}
	for row := range strings.FieldsSeq(text) {
		copies[row]++
	}
	for _, row := range l.acknowledged {
		if n := copies[strconv.FormatInt(row, 10)]; n != 1 {
			return fmt.Errorf("commit %d was acknowledged, but its row exists %d times", row-l.first+1, n)
		}
	}
	return nil
}
