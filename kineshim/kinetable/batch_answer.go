package kinetable

import (
	"bytes"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/kineshim/kinetable/connpool"
)

// batchAnswer is PostgreSQL's response to one batch, as far as it has been received.
type batchAnswer struct {
	pipeline *pipeline
	batch    *expected // nil before its first message
	complete int       // finished statements
	err      error     // PostgreSQL's error
	doubt    string    // a warning that the commit may be lost
	finished bool      // Close's batch is done: PostgreSQL closes the session next
}

// take handles one message. An error fails the Store.
func (a *batchAnswer) take(msg pgproto3.BackendMessage) error {
	switch msg := msg.(type) {
	case *pgproto3.BindComplete, *pgproto3.DataRow, *pgproto3.ParameterStatus, *pgproto3.NotificationResponse:
		return nil
	case *pgproto3.CommandComplete:
		return a.statement(msg.CommandTag)
	case *pgproto3.NoticeResponse:
		if a.doubts(msg) {
			a.doubt = msg.Message
		}
		return nil
	case *pgproto3.ErrorResponse:
		if a.err == nil {
			a.err = pgconn.ErrorResponseToPgError(msg)
		}
		return nil
	case *pgproto3.ReadyForQuery:
		return a.ready(msg.TxStatus)
	}
	return fmt.Errorf("%w: PostgreSQL sent a %T", ErrInDoubt, msg)
}

// doubts reports whether a warning means that the commit may be lost. After the last statement, any
// warning does: a commit raises no other warnings.
func (a *batchAnswer) doubts(n *pgproto3.NoticeResponse) bool {
	severity := n.SeverityUnlocalized
	if severity == "" {
		severity = n.Severity
	}
	return LostSync(n.Routine, n.Message) || severity == "WARNING" && a.batch != nil && a.complete == len(a.batch.counts)
}

// expect starts the response to the next batch.
func (a *batchAnswer) expect() error {
	if a.batch != nil {
		return nil
	}
	select {
	case e := <-a.pipeline.sent:
		a.batch = &e
		return nil
	default:
		return fmt.Errorf("%w: PostgreSQL sent a response without a request", ErrInDoubt)
	}
}

// ready handles the end of the batch's transaction. No other message means that it is committed.
func (a *batchAnswer) ready(status byte) error {
	if err := a.expect(); err != nil {
		return err
	}
	switch {
	case a.rolledBackForMemory(status) && a.batch.last == nil:
		return a.retry()
	case a.err != nil:
		return fmt.Errorf("write: %w", a.err)
	case a.doubt != "":
		return fmt.Errorf("%w: %s", ErrInDoubt, a.doubt)
	case status != 'I' || a.complete != len(a.batch.counts):
		return fmt.Errorf("%w: %d of %d statements completed, transaction status %q", ErrInDoubt,
			a.complete, len(a.batch.counts), status)
	}
	finished := a.batch.last != nil
	if finished {
		close(a.batch.last)
	} else {
		a.pipeline.committed <- struct{}{}
	}
	*a = batchAnswer{pipeline: a.pipeline, finished: finished}
	return nil
}

// statement handles the end of one statement.
func (a *batchAnswer) statement(tag []byte) error {
	if err := a.expect(); err != nil {
		return err
	}
	if a.complete == len(a.batch.counts) {
		return fmt.Errorf("%w: more results than statements", ErrInDoubt)
	}
	want := a.batch.counts[a.complete]
	a.complete++
	n, err := strconv.ParseInt(string(tag[bytes.LastIndexByte(tag, ' ')+1:]), 10, 64)
	if want != noCount && (err != nil || n != want) {
		return fmt.Errorf("%w: a statement for %d rows returned the command tag %q", ErrInDoubt, want, tag)
	}
	return nil
}

// LostSync reports whether a warning means that a commit didn't wait for its standby.
func LostSync(routine, message string) bool { return connpool.LostSync(routine, message) }
