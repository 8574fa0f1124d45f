package membudget

import (
	"context"
	"fmt"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"google.golang.org/grpc/mem"
	"google.golang.org/grpc/peer"

	"kineshim/internal/timers"
)

// client stands in for a socket, and for gRPC's writer.
type client struct {
	net.Conn
	t      testing.TB
	ctx    context.Context
	conn   *conn
	closed atomic.Bool
}

func newClient(t testing.TB) *client {
	c := &client{t: t}
	c.conn = &conn{Conn: c, opened: time.Now(), evicted: func(net.Addr) {}}
	c.ctx = peer.NewContext(t.Context(), &peer.Peer{Addr: c.RemoteAddr(), LocalAddr: connAddr{conn: c.conn}})
	return c
}

func (c *client) Write(p []byte) (int, error) { return len(p), nil }
func (c *client) RemoteAddr() net.Addr        { return &net.UnixAddr{Name: fmt.Sprintf("%p", c)} }

func (c *client) Close() error {
	c.closed.Store(true)
	return nil
}

// read waits for a response's memory, and then reads it at a rate in the background.
func (c *client) read(b *Budget, size, bytesPerSecond int) {
	ctx, r := b.Reserve(c.ctx, Terms{Stream: true})
	ctx, cancel := context.WithTimeout(ctx, time.Hour)
	defer cancel()
	if err := Claim(ctx, int64(size)); err != nil {
		c.t.Fatal(err)
	}
	held := b.Hold(mem.BufferSlice{make(mem.SliceBuffer, size)}, r)
	in := held.Reader()
	held.Free()
	go func() {
		defer in.Close()
		for in.Remaining() > 0 && timers.Sleep(c.ctx, time.Second) {
			if n, _ := in.Discard(bytesPerSecond); n > 0 {
				c.conn.Write(nil)
			}
		}
	}()
}

func TestBudget_EvictsOnlyWhatStallsOthers(t *testing.T) {
	const share, slow = limit / shares, 16 << 10
	for name, c := range map[string]struct {
		// The holder reads held bytes at a rate, and if it is busy, other streams too. A third client
		// slowly reads beside bytes. The waiter needs wanted, if own then on the holder's connection.
		held, rate, beside, wanted int
		busy, own, evicted         bool
		waitSeconds                float64
	}{
		"silent":                       {held: limit, wanted: limit, evicted: true, waitSeconds: 10},
		"silent, and nobody waits":     {held: limit / 2, wanted: limit / 2},
		"slow":                         {held: limit, rate: slow, wanted: limit, waitSeconds: limit / slow},
		"one stream blocks others":     {held: limit, busy: true, wanted: limit, evicted: true, waitSeconds: 60},
		"one stream blocks its client": {held: share, busy: true, wanted: share, own: true, evicted: true, waitSeconds: 60},
		"one stream is not the cause": {
			held: limit / 4, busy: true, beside: limit / 2, wanted: limit / 2, waitSeconds: limit / 2 / slow,
		},
	} {
		synctest.Test(t, func(t *testing.T) {
			b := New(limit, largest, DefaultStall)
			holder, waiter := newClient(t), newClient(t)
			holder.read(b, c.held, c.rate)
			if c.busy {
				holder.read(b, 10_000, 1)
			}
			newClient(t).read(b, c.beside, slow)
			if c.own {
				waiter = holder
			}
			began := time.Now()
			waiter.read(b, c.wanted, limit)
			waited := time.Since(began)
			time.Sleep(10 * time.Minute)
			if holder.closed.Load() != c.evicted || waited.Seconds() != c.waitSeconds {
				t.Errorf("%s: evicted is %v, after a wait of %v", name, holder.closed.Load(), waited)
			}
		})
	}
}
