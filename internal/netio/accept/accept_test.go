package accept

import (
	"context"
	"errors"
	"io"
	"net"
	"slices"
	"syscall"
	"testing"
	"testing/iotest"
	"testing/synctest"
	"time"
)

// acceptFunc is a listener that only accepts.
type acceptFunc func() (net.Conn, error)

func (f acceptFunc) Accept() (net.Conn, error) { return f() }
func (acceptFunc) Close() error                { return nil }
func (acceptFunc) Addr() net.Addr              { return nil }

func requireClosed(t *testing.T, peer net.Conn) {
	t.Helper()
	if _, err := peer.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("read from the peer: %v, want EOF", err)
	}
}

func TestLoop_BacksOffAndResetsAfterSuccess(t *testing.T) {
	for name, test := range map[string]struct {
		loop Loop
		want []int64 // when Accept is called, in milliseconds
	}{
		"default": {Loop{}, []int64{0, 50, 100, 150, 150, 200}},
		"backoff": {Loop{MinDelay: 5 * time.Millisecond, MaxDelay: 15 * time.Millisecond}, []int64{0, 5, 15, 30, 30, 35}},
	} {
		synctest.Test(t, func(t *testing.T) {
			errs := []error{syscall.EMFILE, syscall.EMFILE, syscall.EMFILE, nil, syscall.EMFILE, net.ErrClosed}
			var got []int64
			start, handled := time.Now(), 0
			test.loop.Handle = func(net.Conn) { handled++ }
			test.loop.OnError = func(err error) bool { return err == syscall.EMFILE }
			err := test.loop.Run(t.Context(), acceptFunc(func() (net.Conn, error) {
				got = append(got, time.Since(start).Milliseconds())
				return nil, errs[len(got)-1]
			}))
			if err != net.ErrClosed || handled != 1 || !slices.Equal(got, test.want) {
				t.Errorf("%s: error %v, %d handled, calls at %v, want %v", name, err, handled, got, test.want)
			}
		})
	}
}

func TestLoop_ClosesConnectionAcceptedAfterCancel(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		c, peer := net.Pipe()
		loop := Loop{Handle: func(net.Conn) { t.Fatal("handled after cancel") }}
		if err := loop.Run(ctx, acceptFunc(func() (net.Conn, error) { cancel(); return c, nil })); err != nil {
			t.Error(err)
		}
		requireClosed(t, peer)
	})
}

func TestQueue_ForwardsErrorsAndClosesPendingConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		source, q := NewQueue(nil), NewQueue(nil)
		defer source.Close()
		go q.Feed(source, q.Put)
		source.send(result{err: syscall.EMFILE})
		if _, err := q.Accept(); err != syscall.EMFILE {
			t.Errorf("Accept: %v, want EMFILE", err)
		}
		c, peer := net.Pipe()
		source.Put(c)
		synctest.Wait()
		canceled, cancel := context.WithCancel(t.Context())
		cancel()
		if _, err := q.AcceptContext(canceled); !errors.Is(err, net.ErrClosed) {
			t.Errorf("a canceled AcceptContext took the connection: %v", err)
		}
		q.Close()
		requireClosed(t, peer)
	})
}

func TestDetectTLS_ReplaysInput(t *testing.T) {
	for input, want := range map[string]bool{"\x16\x03\x01": true, "GET /": false, string(make([]byte, 5000)): false} {
		c, peer := net.Pipe()
		go func() {
			defer peer.Close()
			_, _ = io.WriteString(peer, input) // the reader checks what arrives
		}()
		replay, isTLS, err := DetectTLS(c)
		if err != nil || isTLS != want {
			t.Fatalf("%.10q: TLS %v, error %v", input, isTLS, err)
		}
		if got, err := io.ReadAll(iotest.OneByteReader(replay)); err != nil || string(got) != input {
			t.Errorf("%.10q: read %d bytes, error %v", input, len(got), err)
		}
	}
}
