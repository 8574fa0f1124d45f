package kinetable

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgproto3"

	"kineshim/kineshim/kinetable/pgencode"
)

// maxInFlight limits the batches that are sent but not reported. Callers have lower limits of their
// own. PostgreSQL's responses, about 100 bytes each, must fit into the socket buffer.
const maxInFlight = 256

// noCount is for statements whose number of rows isn't known in advance.
const noCount = -1

// pipeline is the writing connection. Write's goroutine sends. Another one receives continuously,
// so that a broken connection is noticed even if nothing is in flight.
type pipeline struct {
	conn     net.Conn
	frontend *pgproto3.Frontend // belongs to the receiver
	pid      uint32
	started  string // when the session began, as PostgreSQL shows it
	store    *Store

	slots chan struct{} // taken by Write, returned by Done
	sent  chan expected // in the order of their Syncs; capacity is one more than slots
	// lastID is the greatest row ID that is known.
	lastID atomic.Int64
	// committed has one element for each batch that is committed but not reported; its capacity is
	// that of slots.
	committed chan struct{}
	ended     chan struct{} // closed when the receiver has exited

	// sending is held from the first change of out until it has been sent. So while sent is empty, the
	// receiver can take it to send the last batch again.
	sending sync.Mutex

	// Used only by Write:
	out    pgencode.Buffer
	counts []int64
	batch  int64          // the last batch's number in the chain
	digest *runningDigest // nil before KeepDigests
	// Used only by Done:
	broken bool // an error has been returned
}

// expected describes the correct response to a batch.
type expected struct {
	counts []int64       // how many rows each statement must change, or noCount
	last   chan struct{} // set for Close's statements, which aren't a batch; closed when they are done
	// messages are the batch as it was sent. The next batch overwrites them.
	messages []byte
	// firstFailure is when PostgreSQL first rolled the batch back; zero if it hasn't.
	firstFailure time.Time
}

// newPipeline prepares the statements and turns conn into a pipeline. conn must not be used any
// more.
func newPipeline(ctx context.Context, conn *pgx.Conn, sequence string, s *Store) (*pipeline, error) {
	p := &pipeline{
		store: s, slots: make(chan struct{}, maxInFlight), sent: make(chan expected, maxInFlight+1),
		committed: make(chan struct{}, maxInFlight), ended: make(chan struct{}),
	}
	var commit string
	err := conn.QueryRow(ctx,
		`SELECT current_setting('synchronous_commit'), extract(epoch FROM backend_start)::text, set_config('`+
			chainSetting+`', '0', false)
		FROM pg_stat_activity WHERE pid = pg_backend_pid()`).Scan(&commit, &p.started, nil)
	if err != nil {
		return nil, fmt.Errorf("read the session's settings: %w", err)
	}
	if commit != "on" {
		return nil, fmt.Errorf("synchronous_commit is %s, but must be on", commit)
	}
	for name, sql := range writeStatements(sequence) {
		if _, err := conn.PgConn().Prepare(ctx, name, sql, nil); err != nil {
			return nil, fmt.Errorf("prepare %s: %w", name, err)
		}
	}
	if err := conn.PgConn().SyncConn(ctx); err != nil {
		return nil, err
	}
	hijacked, err := conn.PgConn().Hijack()
	if err != nil {
		return nil, err
	}
	p.conn, p.frontend, p.pid = hijacked.Conn, hijacked.Frontend, hijacked.PID
	if err := p.conn.SetDeadline(time.Time{}); err != nil { // ctx may have set one
		return nil, err
	}
	go p.receive() // exits when cut closes the connection
	return p, nil
}

// send writes the batch in out and queues its expected response.
func (p *pipeline) send(e expected) error {
	if e.last == nil {
		select {
		case p.slots <- struct{}{}:
		case <-p.store.failed:
			return p.store.why
		}
	}
	e.messages = p.out.Buf
	if cap(p.out.Buf) > maxKeptBuffer {
		p.out.Buf = nil
	}
	p.sent <- e
	return p.transmit(e.messages)
}

// transmit writes to the connection. An error fails the Store.
func (p *pipeline) transmit(messages []byte) error {
	if _, err := p.conn.Write(messages); err != nil {
		p.store.fail(fmt.Errorf("%w: send: %w", ErrInDoubt, err))
		return p.store.Why()
	}
	return nil
}

// done waits for the oldest batch that isn't reported yet.
func (p *pipeline) done() error {
	if p.broken {
		return p.store.Why()
	}
	select {
	case <-p.committed:
	default:
		select {
		case <-p.committed:
		case <-p.store.failed:
			select {
			case <-p.committed: // committed before the failure
			default:
				p.broken = true
				return p.store.why
			}
		}
	}
	<-p.slots
	return nil
}

// finish sends Close's statements and a Terminate message, and waits until the statements are
// committed. The session's process takes a few more milliseconds to exit.
func (p *pipeline) finish(deadline time.Time) error {
	_ = p.conn.SetDeadline(deadline) // fails only on a closed connection
	last := make(chan struct{})
	if err := p.sendClosing(last); err != nil {
		return err
	}
	select {
	case <-last:
	case <-p.ended:
	}
	select {
	case <-last:
		return nil
	default:
		return fmt.Errorf("the sequence was not set: %w", p.store.Why())
	}
}

func (p *pipeline) sendClosing(last chan struct{}) error {
	p.sending.Lock()
	defer p.sending.Unlock()

	p.out.Buf = p.out.Buf[:0]
	p.closing()
	p.out.Terminate()
	return p.send(expected{counts: []int64{noCount, 1}, last: last})
}

// cut closes the connection and waits for the receiver.
func (p *pipeline) cut() {
	_ = p.conn.Close() // an error loses nothing
	<-p.ended
}

// receive reads until the connection closes or an error occurs.
func (p *pipeline) receive() {
	defer close(p.ended)
	a := batchAnswer{pipeline: p}
	for {
		msg, err := p.frontend.Receive()
		if err != nil {
			if a.finished {
				p.store.fail(ErrClosed)
				return
			}
			switch { // PostgreSQL may have sent the reason before
			case a.err != nil:
				err = a.err
			case a.doubt != "":
				err = errors.New(a.doubt)
			}
			p.store.fail(fmt.Errorf("%w: %w", ErrInDoubt, err))
			return
		}
		if err := a.take(msg); err != nil {
			p.store.fail(err)
			return
		}
	}
}
