package sharedport

import (
	"crypto/tls"
	"fmt"
	"io"
	"log/slog"
	"net"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/testkit/testenv"

	"golang.org/x/net/http2"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
)

const (
	crowdSize = 1500
	// What clients send before they fall silent. A ping gets the connection to the gRPC server.
	sentSettings  = http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00"
	sentPing      = sentSettings + "\x00\x00\x08\x06\x00\x00\x00\x00\x00" + "12345678"
	sentHalfHello = "\x16\x03\x01\x01\x00"
)

func connect(t *testing.T, address, greeting string) net.Conn {
	t.Helper()
	c, err := net.Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { c.Close() })
	_, err = io.WriteString(c, greeting)
	must(t, err)
	return c
}

func listen(t *testing.T) net.Listener {
	t.Helper()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	t.Cleanup(func() { ln.Close() })
	return ln
}

// slowListener makes the server slower than its clients: once slow is set, each write and close
// takes CPU time, and counts as a step.
type slowListener struct {
	net.Listener
	slow           atomic.Bool
	reading, steps atomic.Int64
	accepted       sync.Map // net.Conn by the client's address
}

func (l *slowListener) Accept() (net.Conn, error) {
	c, err := l.Listener.Accept()
	if err != nil {
		return nil, err
	}
	l.accepted.Store(c.RemoteAddr().String(), c)
	return slowConn{c, l}, nil
}

func (l *slowListener) step() {
	if !l.slow.Load() {
		return
	}
	l.steps.Add(1)
	for began := time.Now(); time.Since(began) < 200*time.Microsecond; {
	}
}

type slowConn struct {
	net.Conn
	ln *slowListener
}

func (c slowConn) Read(p []byte) (int, error) {
	c.ln.reading.Add(1)
	defer c.ln.reading.Add(-1)
	return c.Conn.Read(p)
}

func (c slowConn) Write(p []byte) (int, error) {
	c.ln.step()
	return c.Conn.Write(p)
}

func (c slowConn) Close() error {
	c.ln.step()
	return c.Conn.Close()
}

// The delay is counted in steps, so the machine's speed doesn't matter.
func TestServer_CrowdDoesNotDelayOtherSockets(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1))
	secure, _ := selfSigned(t)
	shakeHands := func(c net.Conn) error {
		_, err := io.WriteString(c, "\x16\x03\x01\xff\xff") // too long, so the server writes an alert
		return err
	}
	var ln *slowListener
	timeOut := func(c net.Conn) error {
		serverSide, _ := ln.accepted.Load(c.LocalAddr().String())
		return serverSide.(net.Conn).SetReadDeadline(time.Now())
	}
	for name, tc := range map[string]struct {
		tls      *tls.Config
		greeting string
		act      func(net.Conn) error
	}{
		"leaves without a word":    {nil, "", net.Conn.Close},
		"leaves during detection":  {nil, sentSettings, net.Conn.Close},
		"leaves the gRPC server":   {nil, sentPing, net.Conn.Close},
		"leaves during handshakes": {secure, sentHalfHello, net.Conn.Close},
		"starts handshakes":        {secure, "", shakeHands},
		"stays idle":               {nil, sentSettings, timeOut},
	} {
		t.Run(name, func(t *testing.T) {
			members := listen(t)
			sender := connect(t, members.Addr().String(), "")
			receiver, err := members.Accept()
			must(t, err)
			defer receiver.Close()
			ln = &slowListener{Listener: listen(t)}
			received := make(chan int64, 1)
			go func() {
				_, _ = receiver.Read(make([]byte, 1)) // it fails only if the test has
				received <- ln.steps.Load()
			}()
			s := New(Config{TLS: tc.tls, Log: slog.New(slog.DiscardHandler)})
			go func() { _ = s.Serve(ln) }() // if it fails, so do the clients
			defer s.Stop()
			defer ln.slow.Store(false)
			var crowd []net.Conn
			for range crowdSize {
				crowd = append(crowd, connect(t, ln.Addr().String(), tc.greeting))
			}
			testenv.Eventually(t, "the server waits for all clients", func() error {
				if n := ln.reading.Load(); n != crowdSize {
					return fmt.Errorf("%d of %d", n, crowdSize)
				}
				return nil
			})

			ln.slow.Store(true)
			for _, c := range crowd {
				must(t, tc.act(c))
			}
			sent := ln.steps.Load()
			_, err = sender.Write([]byte{0})
			must(t, err)
			steps := <-received - sent
			if steps > crowdSize/10 {
				t.Errorf("a heartbeat waited for %d steps of %d clients", steps, crowdSize)
			}
		})
	}
}

// check gives up before the silent clients time out.
func TestServer_SilentClientsDoNotKeepOthersOut(t *testing.T) {
	serverTLS, clientTLS := selfSigned(t)
	plain := serve(t, nil, nil)
	secure := serve(t, serverTLS, nil)
	for _, greeting := range []string{"", "P", sentSettings, sentPing, sentHalfHello} {
		for range 10 * batchSize {
			connect(t, plain, greeting)
			connect(t, secure, greeting)
		}
	}
	check(t, plain, insecure.NewCredentials())
	check(t, secure, credentials.NewTLS(clientTLS))
}
