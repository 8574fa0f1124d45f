package sharedport

import (
	"errors"
	"net"
	"os"
	"runtime"
	"sync"
)

// batchSize is how many connections pass a pacer between two polls of the network. Their TLS
// handshakes take about 10 ms. With fewer, new clients would wait too long while the node is busy.
const batchSize = 16

// pacer keeps a crowd of connections from delaying the process's other sockets, such as Raft's.
//
// Go takes network events from the kernel in order, 128 at a time, and only when it has nothing to
// run, or after 10 ms. So a heartbeat waits for all the work of the events before it. A goroutine
// that calls wait before its work moves that work behind the heartbeat.
//
// Nothing is held while a client is awaited, so silent clients can't keep others out.
type pacer struct {
	mu     sync.Mutex // held while the poller catches up
	passed uint
}

// wait returns when it is the caller's turn. In an idle process, that takes microseconds.
func (p *pacer) wait() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.passed++
	if p.passed%batchSize != 0 {
		return
	}
	if err := awaitPoller(); err != nil {
		runtime.Gosched() // without a free file descriptor, yield at least to what is already runnable
	}
}

// awaitPoller returns once the runtime has taken all earlier network events from the kernel. It
// causes an event of its own, and waits for that. runtime.Gosched would return without a poll.
func awaitPoller() error {
	r, w, err := os.Pipe()
	if err != nil {
		return err
	}
	defer r.Close()
	defer w.Close()
	raw, err := r.SyscallConn()
	if err != nil {
		return err
	}
	written := 0
	waitErr := raw.Read(func(uintptr) (done bool) {
		if written > 0 {
			return true
		}
		written, err = w.Write([]byte{0})
		return err != nil
	})
	return errors.Join(err, waitErr)
}

// pacedListener leaves a crowd in the listener's backlog.
type pacedListener struct {
	net.Listener
	pacer *pacer
}

// Accept waits its turn first.
func (l pacedListener) Accept() (net.Conn, error) {
	l.pacer.wait()
	return l.Listener.Accept()
}

// pacedConn waits its turn before it reports that the client has left, which starts the teardown.
type pacedConn struct {
	net.Conn
	pacer *pacer
}

// Read doesn't delay timeouts, because the http.Server causes one after every request.
func (c pacedConn) Read(p []byte) (int, error) {
	n, err := c.Conn.Read(p)
	if err != nil && !errors.Is(err, os.ErrDeadlineExceeded) {
		c.pacer.wait()
	}
	return n, err
}
