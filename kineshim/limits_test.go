package kineshim

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"

	"kineshim/testkit/testenv"
)

func TestServer_LimitsOnlyClientStreams(t *testing.T) {
	e := &Endpoint{}
	e.streams.open.Store(maxStreams - 1)
	info := &grpc.StreamServerInfo{FullMethod: "/other.Service/Method"}
	ran := 0
	var inner func() error
	call := func(from origin) error {
		return e.interceptStream(from)(nil, bareStream{ctx: t.Context()}, info, func(any, grpc.ServerStream) error {
			ran++
			return inner()
		})
	}
	inner = func() error {
		inner = func() error { return nil }
		return errors.Join(call(fromPeer), call(fromOperator), call(fromClients)) // the last one exceeds the limit
	}
	if err := call(fromClients); !errors.Is(err, errTooManyStreams) || ran != 3 {
		t.Errorf("%v, %d ran", err, ran)
	}
	if err := call(fromClients); err != nil {
		t.Errorf("below the limit again: %v", err)
	}
	if n := e.streams.open.Load(); n != maxStreams-1 {
		t.Errorf("%d are counted", n)
	}
}

// bareStream has a context and nothing else.
type bareStream struct {
	grpc.ServerStream
	ctx context.Context
}

func (s bareStream) Context() context.Context { return s.ctx }

// serveHealth starts a server on loopback with the options of the client port and a single service.
func serveHealth(t *testing.T, from origin) string {
	t.Helper()
	e := &Endpoint{}
	s := grpc.NewServer(e.serverOptions(from)...)
	healthpb.RegisterHealthServer(s, healthpb.UnimplementedHealthServer{})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	go s.Serve(ln)
	t.Cleanup(s.Stop)
	return ln.Addr().String()
}

func TestServer_LimitsMetadata(t *testing.T) {
	conn, err := grpc.NewClient(serveHealth(t, fromClients), grpc.WithTransportCredentials(insecure.NewCredentials()))
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close()
	ask := func(bytes int) error {
		ctx := metadata.AppendToOutgoingContext(t.Context(), "token", strings.Repeat("x", bytes))
		_, err := healthpb.NewHealthClient(conn).Check(ctx, &healthpb.HealthCheckRequest{}, grpc.WaitForReady(true))
		return err
	}
	if err := ask(maxHeaderBytes / 2); status.Code(err) != codes.Unimplemented { // it reached the service
		t.Errorf("half of it: %v", err)
	}
	if err := ask(2 * maxHeaderBytes); status.Code(err) != codes.Internal {
		t.Errorf("twice as much: %v", err)
	}
}

// A client that connects and stays silent, or sends half a handshake, is disconnected.
func TestServer_HandshakeTimeout(t *testing.T) {
	testenv.Slow(t, "waits for as long as a handshake may take")
	t.Parallel()
	at := serveHealth(t, fromClients)
	for name, say := range map[string]string{"nothing": "", "half of HTTP/2's preface": "PRI * HTTP/2.0\r\n",
		"TLS": tlsHello(t)} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c, err := net.Dial("tcp", at)
			if err != nil {
				t.Fatal(err)
			}
			defer c.Close()
			if _, err := c.Write([]byte(say)); err != nil {
				t.Fatal(err)
			}
			_ = c.SetReadDeadline(time.Now().Add(3 * handshakeTimeout))
			_, err = io.Copy(io.Discard, c)
			var timeout net.Error
			if errors.As(err, &timeout) && timeout.Timeout() {
				t.Errorf("still open after %v", 3*handshakeTimeout)
			}
		})
	}
}

// tlsHello returns the first message of a TLS client.
func tlsHello(t *testing.T) string {
	near, far := net.Pipe()
	defer near.Close()
	go func() {
		_ = tls.Client(far, &tls.Config{InsecureSkipVerify: true}).HandshakeContext(t.Context())
		far.Close()
	}()
	b := make([]byte, 64)
	n, err := near.Read(b)
	if err != nil {
		t.Fatal(err)
	}
	return string(b[:n])
}
