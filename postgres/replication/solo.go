package replication

import (
	"context"
	"fmt"
	"net"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"kineshim/internal/record"
	"kineshim/postgres"
	"kineshim/postgres/pgsession"
	"kineshim/postgres/postmaster"
	"kineshim/postgres/timelines"
)

const (
	// pollSolo is how often ConnectSolo and DisconnectSolo check pg_stat_replication.
	pollSolo = 2 * time.Millisecond
	// disconnectGrace is how long a walsender may take to notice that its client has disconnected,
	// before it is terminated.
	disconnectGrace = 200 * time.Millisecond
	// ackTimeout limits sending one acknowledgement to a server that doesn't read.
	ackTimeout = 5 * time.Second
)

// solo is how kineshim acknowledges commits itself: it connects as a replication client that counts
// as a synchronous standby, and acknowledges all WAL that the server has flushed. While it is
// connected, commits don't wait for the standby. The protocol is in solo_stream.go.
type solo struct {
	// mu guards acknowledger, the current or last connection; nil before the first.
	mu           sync.Mutex
	acknowledger *acknowledger
}

// acknowledger is one such connection.
type acknowledger struct {
	conn net.Conn
	// done is closed when the reading goroutine has exited and closed the connection.
	done chan struct{}

	// mu guards acked, and writing to conn.
	mu    sync.Mutex
	acked record.LSN
}

// ConnectSolo lets commits complete without the standby: kineshim acknowledges them itself. It
// returns when that is in effect. It does nothing if it is connected already. ErrNotPrimary on a
// standby.
func (pr *Primary) ConnectSolo(ctx context.Context) error {
	if pr.SoloConnected() {
		return nil
	}
	err := pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		if err := pgsession.MustBePrimary(ctx, conn); err != nil {
			return err
		}
		a, err := pr.openAcknowledger(ctx)
		if err != nil {
			return err
		}
		if err := a.awaitCounted(ctx, conn); err != nil {
			a.close()
			return err
		}
		pr.solo.set(a)
		return nil
	})
	if err != nil {
		return fmt.Errorf("connect solo: %w", err)
	}
	pr.log.Info("solo: kineshim acknowledges commits itself")
	return nil
}

// DisconnectSolo makes commits wait for the standby again, without a reload. It returns when the
// server has dropped the connection. If there is none, or no server runs, it does nothing.
func (pr *Primary) DisconnectSolo(ctx context.Context) error {
	was := pr.SoloConnected()
	pr.CloseSolo()
	if !pr.process.Running() {
		return nil
	}
	began := time.Now()
	err := pr.process.WithSession(ctx, func(conn *pgconn.PgConn) error {
		var pids []int
		what := func() string { return fmt.Sprintf("walsenders %v have not exited", pids) }
		return postgres.Poll(ctx, pollSolo, what, func() (bool, error) {
			pids = nil
			_, err := pgsession.QueryJSON(ctx, conn,
				`SELECT coalesce(json_agg(pid), '[]') FROM pg_stat_replication WHERE application_name = '`+postgres.SoloName+`'`,
				&pids)
			if err != nil || len(pids) == 0 {
				return err == nil, err
			}
			if time.Since(began) > disconnectGrace {
				for _, pid := range pids {
					if err := pgsession.TerminateBackend(ctx, conn, pid, postgres.SoloName); err != nil {
						return false, err
					}
				}
			}
			return false, nil
		})
	})
	if err != nil {
		return fmt.Errorf("disconnect solo: %w", err)
	}
	if was {
		pr.log.Info("no longer solo: commits wait for the standby")
	}
	return nil
}

// SoloConnected reports whether kineshim acknowledges commits itself.
func (pr *Primary) SoloConnected() bool {
	pr.solo.mu.Lock()
	defer pr.solo.mu.Unlock()
	return pr.solo.acknowledger != nil && !pr.solo.acknowledger.ended()
}

// SoloLost returns a channel that is closed when the connection of the last ConnectSolo has closed,
// for whatever reason, including DisconnectSolo. Before the first ConnectSolo it returns nil, which
// blocks forever in a select.
func (pr *Primary) SoloLost() <-chan struct{} {
	pr.solo.mu.Lock()
	defer pr.solo.mu.Unlock()
	if pr.solo.acknowledger == nil {
		return nil
	}
	return pr.solo.acknowledger.done
}

// set makes a the current connection, unless another ConnectSolo was faster.
func (o *solo) set(a *acknowledger) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.acknowledger != nil && !o.acknowledger.ended() {
		a.close()
		return
	}
	o.acknowledger = a
}

// close closes the connection and waits for its goroutine.
func (o *solo) close() {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.acknowledger != nil {
		o.acknowledger.close()
	}
}

// soloSession opens a replication connection that doesn't stream yet.
func (pr *Primary) soloSession(ctx context.Context) (*pgconn.PgConn, error) {
	return pr.dialer.ConnectAs(ctx, false, postgres.ReplicationRole, "", map[string]string{
		"application_name": postgres.SoloName,
		"replication":      "true",
	})
}

// openAcknowledger opens a connection, and starts to stream and acknowledge from the end of the
// flushed WAL.
func (pr *Primary) openAcknowledger(ctx context.Context) (*acknowledger, error) {
	c, err := pr.process.Current()
	if err != nil {
		return nil, err
	}
	if conn := c.Prewarmed.Take(ctx, postmaster.ForSolo); conn != nil {
		a, err := newAcknowledger(ctx, conn)
		if err == nil {
			return a, nil
		}
		pr.log.Debug("can't use the connection from before the promotion", "error", err)
	}
	conn, err := pr.soloSession(ctx)
	if err != nil {
		return nil, err
	}
	return newAcknowledger(ctx, conn)
}

// newAcknowledger uses the given connection, and closes it if that fails.
func newAcknowledger(ctx context.Context, conn *pgconn.PgConn) (*acknowledger, error) {
	// It also makes a connection from before a promotion notice that the server is a primary.
	at, err := timelines.IdentifySystem(ctx, conn)
	if err == nil {
		err = pgsession.StartStreaming(ctx, conn, at.Flushed, at.Timeline)
	}
	if err != nil {
		pgsession.CloseSession(conn)
		return nil, err
	}
	hijacked, err := conn.Hijack()
	if err != nil {
		pgsession.CloseSession(conn)
		return nil, err
	}
	a := &acknowledger{conn: hijacked.Conn, done: make(chan struct{}), acked: at.Flushed}
	go a.run(hijacked.Frontend)
	return a, nil
}

// CloseSolo closes the solo connection, if any, without waiting for the server to notice.
func (pr *Primary) CloseSolo() { pr.solo.close() }
