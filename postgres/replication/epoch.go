package replication

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"sync"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
)

// upsertEpoch never replaces a later epoch; it returns no row then.
const upsertEpoch = `INSERT INTO kineshim.epoch AS e (epoch, node, timeline) VALUES ($1, $2, $3)
	ON CONFLICT (one) DO UPDATE SET epoch = excluded.epoch, node = excluded.node, timeline = excluded.timeline, at = now()
	WHERE e.epoch < excluded.epoch OR e.epoch = excluded.epoch AND e.node = excluded.node
		AND e.timeline <= excluded.timeline`

// epochCommits holds the one commit of CommitEpoch that may be waiting for the standby.
type epochCommits struct {
	// mu guards pending, which is nil when there is none.
	mu      sync.Mutex
	pending *epochCommit
}

type epochCommit struct {
	epoch    uint64
	node     string
	timeline uint32
	child    *postmaster.Child
	// done is closed after err is set.
	done chan struct{}
	err  error
}

// CommitEpoch writes the epoch into the database, and returns when that commit is as durable as
// every commit must be. WAL is a sequence, so everything that a reader could see before is then
// durable too. It must be called after each promotion, before the first read is answered.
//
// The wait for the standby is never canceled. If ctx is done first, CommitEpoch returns
// ErrUnknownOutcome and the commit keeps waiting; another call with the same arguments joins it.
// ErrLaterEpoch means that nothing was written, and ErrUnsafeSettings that the session would not
// have waited.
func (pr *Primary) CommitEpoch(ctx context.Context, epoch uint64, node string, timeline uint32) error {
	if err := pr.commitEpoch(ctx, epoch, node, timeline); err != nil {
		return fmt.Errorf("commit epoch %d: %w", epoch, err)
	}
	return nil
}

func (pr *Primary) commitEpoch(ctx context.Context, epoch uint64, node string, timeline uint32) error {
	for {
		p, err := pr.pendingEpoch(epoch, node, timeline)
		if err != nil {
			return err
		}
		select {
		case <-p.done:
		case <-ctx.Done():
			return fmt.Errorf("%w: the commit waits for the standby: %w", postgres.ErrUnknownOutcome, ctx.Err())
		}
		if p.epoch == epoch && p.node == node && p.timeline == timeline {
			return p.err
		}
	}
}

// pendingEpoch returns the commit in progress, which another call may have begun, or begins one.
func (pr *Primary) pendingEpoch(epoch uint64, node string, timeline uint32) (*epochCommit, error) {
	c, err := pr.process.Current()
	if err != nil {
		return nil, err
	}
	pr.epoch.mu.Lock()
	defer pr.epoch.mu.Unlock()
	if p := pr.epoch.pending; p != nil && p.child == c {
		return p, nil
	}
	p := &epochCommit{epoch: epoch, node: node, timeline: timeline, child: c, done: make(chan struct{})}
	pr.epoch.pending = p
	c.Go(func(life context.Context) {
		p.err = pr.writeEpoch(life, p)
		pr.epoch.mu.Lock()
		defer pr.epoch.mu.Unlock()
		if pr.epoch.pending == p {
			pr.epoch.pending = nil
		}
		close(p.done)
	})
	return p, nil
}

func (pr *Primary) epochSession(ctx context.Context) (*pgconn.PgConn, error) {
	return pr.process.Connect(ctx, postgres.Database, "on")
}

// warmEpochSession returns an epochSession that has already read the system catalogs that
// writeEpoch needs. A fresh session spends most of its time on that.
func (pr *Primary) warmEpochSession(ctx context.Context) (*pgconn.PgConn, error) {
	conn, err := pr.epochSession(ctx)
	if err != nil {
		return nil, err
	}
	err = pgsession.Execute(ctx, conn, syncQuery)
	if err == nil {
		_, err = conn.Prepare(ctx, "", upsertEpoch, nil)
	}
	if err != nil {
		pgsession.CloseSession(conn)
		return nil, err
	}
	return conn, nil
}

// writeEpoch does the work of CommitEpoch. Its ctx is canceled only when the postmaster exits.
func (pr *Primary) writeEpoch(ctx context.Context, p *epochCommit) error {
	conn, err := p.child.PrewarmedOr(ctx, postmaster.ForEpoch, pr.epochSession)
	if err != nil {
		return err
	}
	defer pgsession.CloseSession(conn)
	if err := pgsession.MustBePrimary(ctx, conn); err != nil {
		return err
	}
	if err := pr.mustBeSynchronous(ctx, conn); err != nil {
		return err
	}
	// PostgreSQL may have warned the new session, for instance about an extension's unknown
	// setting.
	pgsession.ClearWarning(conn)
	r := conn.ExecParams(ctx, upsertEpoch, [][]byte{
		strconv.AppendUint(nil, p.epoch, 10), []byte(p.node), strconv.AppendUint(nil, uint64(p.timeline), 10),
	}, nil, nil, nil).Read()
	var e *pgconn.PgError
	switch {
	case errors.As(r.Err, &e) && e.SeverityUnlocalized == "ERROR":
		return r.Err
	case r.Err != nil:
		return fmt.Errorf("%w: %w", postgres.ErrUnknownOutcome, r.Err)
	case pgsession.Warning(conn) != "":
		// A commit whose wait was canceled reports success, after a warning.
		return fmt.Errorf("%w: %s", postgres.ErrUnknownOutcome, pgsession.Warning(conn))
	case r.CommandTag.RowsAffected() != 1:
		return postgres.ErrLaterEpoch
	}
	pr.log.Info("epoch committed", "epoch", p.epoch, "node", p.node, "timeline", p.timeline)
	return nil
}
