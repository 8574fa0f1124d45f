package lifecycle

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"
)

// Another program occupies the health check port. The node must still serve Kubernetes.
func TestRetryListen_WaitsForPortInUse(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		g := &Group{log: slog.New(slog.DiscardHandler), fail: func(err error) { t.Error(err) }}
		other, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		address := other.Addr().String()
		var listening atomic.Bool
		stop, err := g.RetryListen(func(context.Context) (func() error, error) {
			ln, err := net.Listen("tcp", address)
			if err != nil {
				return nil, fmt.Errorf("http_listen: %w", err)
			}
			listening.Store(true)
			return ln.Close, nil
		})(t.Context())
		if err != nil {
			t.Fatalf("the node doesn't start: %v", err)
		}
		time.Sleep(3 * listenRetry)
		if listening.Load() {
			t.Fatal("two programs listen")
		}
		other.Close()
		time.Sleep(2 * listenRetry)
		if err := stop(); err != nil || !listening.Load() {
			t.Errorf("the port is free: listening %v, %v", listening.Load(), err)
		}
		again, err := net.Listen("tcp", address)
		if err != nil {
			t.Fatalf("after the stop: %v", err)
		}
		again.Close()
	})
}

func TestRetryListen_ReturnsOtherErrors(t *testing.T) {
	mistake := errors.New("apiserver: no servers")
	g := &Group{log: slog.New(slog.DiscardHandler)}
	if _, err := g.RetryListen(func(context.Context) (func() error,
		error) {
		return nil, mistake
	})(t.Context()); !errors.Is(err, mistake) {
		t.Errorf("%v", err)
	}
}
