package serverswap

import (
	"context"
	"errors"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
)

// counted is a listener that counts the open connections.
type counted struct {
	net.Listener
	open, all atomic.Int64
}

type countedConn struct {
	net.Conn
	left func()
}

func (l *counted) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.open.Add(1)
	l.all.Add(1)
	return countedConn{c, sync.OnceFunc(func() { l.open.Add(-1) })}, nil
}

func (c countedConn) Close() error {
	c.left()
	return c.Conn.Close()
}

// Clients that call continuously, and one that only streams, move to new connections. No call
// fails, although each takes a while.
func TestReconnect_NoCallFails(t *testing.T) {
	s := New(func() Successor {
		g := grpc.NewServer(grpc.UnaryInterceptor(func(ctx context.Context, in any, _ *grpc.UnaryServerInfo,
			h grpc.UnaryHandler) (any, error) {
			time.Sleep(time.Millisecond)
			return h(ctx, in)
		}))
		healthpb.RegisterHealthServer(g, health.NewServer())
		return GRPC{g}
	})
	raw, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ln := &counted{Listener: raw}
	served := make(chan error, 1)
	go func() { served <- s.Serve(ln) }()
	dial := func() healthpb.HealthClient {
		c, err := grpc.NewClient(raw.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { c.Close() })
		return healthpb.NewHealthClient(c)
	}
	watch, err := dial().Watch(t.Context(), &healthpb.HealthCheckRequest{})
	if err == nil {
		_, err = watch.Recv()
	}
	if err != nil {
		t.Fatal(err)
	}
	const clients = 8
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var asking, begun sync.WaitGroup
	var lastAddress [clients]atomic.Value
	begun.Add(clients)
	for i := range clients {
		asking.Go(func() {
			c := dial()
			first := sync.OnceFunc(begun.Done)
			defer first()
			for ctx.Err() == nil {
				var from peer.Peer
				if _, err := c.Check(context.Background(), &healthpb.HealthCheckRequest{}, grpc.Peer(&from)); err != nil {
					t.Errorf("a call failed: %v", err)
					return
				}
				lastAddress[i].Store(from.LocalAddr.String())
				first()
			}
		})
	}
	begun.Wait()
	var before [clients]any
	for i := range clients {
		before[i] = lastAddress[i].Load()
	}
	s.Reconnect(t.Context(), 4*time.Second)
	for i := range clients {
		if lastAddress[i].Load() == before[i] {
			t.Errorf("client %d has its old connection", i)
		}
	}
	if _, err := watch.Recv(); err == nil {
		t.Error("a stream still uses its old connection")
	}
	cancel()
	asking.Wait()
	if all, open := ln.all.Load(), ln.open.Load(); all < 2*clients || open > clients {
		t.Errorf("%d connections were made, and %d are open", all, open)
	}
	s.Stop()
	if err := <-served; err != nil {
		t.Error(err)
	}
	if c, err := net.Dial("tcp", raw.Addr().String()); err == nil {
		c.Close()
		t.Error("the port is open after Stop")
	}
	s.Reconnect(t.Context(), time.Hour) // returns at once
}

type broken struct{ net.Listener }

var errBroken = errors.New("broken")

func (broken) Accept() (net.Conn, error) { return nil, errBroken }

func TestServeReturnsWhyItCannotAccept(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := New(func() Successor { return GRPC{grpc.NewServer()} })
	defer s.Stop()
	if err := s.Serve(broken{ln}); !errors.Is(err, errBroken) {
		t.Errorf("%v", err)
	}
}
