package sharedport

import (
	"bytes"
	"context"
	"encoding/binary"
	"io"
	"log/slog"
	"math/rand/v2"
	"net"
	"strings"
	"testing"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/status"
)

// message returns a gRPC message of size bytes, with its prefix.
func message(size int) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{0}, uint32(size)), make([]byte, size)...)
}

// script is a connection whose incoming bytes a test provides.
type script struct {
	net.Conn
	incoming bytes.Buffer
	random   *rand.Rand
}

func (s *script) Read(p []byte) (int, error)  { return s.incoming.Read(p[:1+s.random.IntN(20)]) }
func (s *script) Write(p []byte) (int, error) { return len(p), nil }
func (s *script) Close() error                { return nil }

func TestBudget_FollowsFramesInAnyFragmentation(t *testing.T) {
	const seed = 1
	budget, conn := NewBudget(0), &script{random: rand.New(rand.NewPCG(seed, seed))}
	metered := budget.meter(conn, nil)
	client, server := http2.NewFramer(&conn.incoming, nil), http2.NewFramer(metered, nil)
	conn.incoming.WriteString(http2.ClientPreface)
	open := func(id uint32, end bool) error {
		return client.WriteHeaders(http2.HeadersFrameParam{
			StreamID: id, BlockFragment: []byte{0x83}, EndHeaders: true, EndStream: end,
		})
	}
	const opened = streamCost + headerExpansion
	whole := message(100)
	for _, step := range []struct {
		what string
		do   func() error
		want int64
	}{
		{"a request without a body", func() error { return open(1, true) }, 0},
		{"headers", func() error { return open(3, false) }, opened},
		{"a message", func() error { return client.WriteData(3, false, whole) }, opened + 105 + frameCost},
		{"a response", func() error { return server.WriteData(3, false, whole) }, 0},
		{"half a message", func() error { return client.WriteData(3, false, whole[:50]) }, 50 + frameCost},
		{"a response meanwhile", func() error { return server.WriteData(3, false, whole) }, 50 + frameCost},
		{"the other half, padded", func() error {
			return client.WriteDataPadded(3, false, whole[50:], make([]byte, 9))
		}, 115 + 2*frameCost},
		{"a response to it", func() error { return server.WriteData(3, false, whole) }, 0},
		{"a long frame", func() error { return client.WriteData(3, false, message(5000)[:2000]) }, maxFrame},
		{"the server's reset", func() error { return server.WriteRSTStream(3, http2.ErrCodeNo) }, 0},
		{"data in flight after it", func() error { return client.WriteData(3, false, whole) }, 0},
		{"another stream", func() error { return open(5, false) }, opened},
		{"its end", func() error { return client.WriteData(5, true, nil) }, 0},
		{"another stream", func() error { return open(7, false) }, opened},
		{"the client's reset", func() error { return client.WriteRSTStream(7, http2.ErrCodeCancel) }, 0},
		{"another stream", func() error { return open(9, false) }, opened},
		{"closing", metered.Close, 0},
	} {
		must(t, step.do())
		_, _ = io.Copy(io.Discard, metered) // fails once it is closed
		if got := budget.used.Load(); got != step.want {
			t.Fatalf("seed %d: after %s, %d bytes are counted, want %d", seed, step.what, got, step.want)
		}
	}
}

// sendHalves starts calls and sends the first part of each one's message, until the server closes
// the connection.
func sendHalves(t *testing.T, address string, calls int) (closed bool) {
	t.Helper()
	conn, err := net.Dial("tcp", address)
	must(t, err)
	t.Cleanup(func() { conn.Close() })
	must(t, conn.SetDeadline(time.Now().Add(10*time.Second)))
	_, err = io.WriteString(conn, http2.ClientPreface)
	must(t, err)
	frames := http2.NewFramer(conn, conn)
	must(t, frames.WriteSettings())
	var block bytes.Buffer
	fields, half := hpack.NewEncoder(&block), message(1 << 20)[:maxFrame]
	for call := range uint32(calls) {
		block.Reset()
		for _, f := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":authority", "test"},
			{":path", healthpb.Health_Check_FullMethodName}, {"content-type", grpcContent},
		} {
			must(t, fields.WriteField(hpack.HeaderField{Name: f[0], Value: f[1]}))
		}
		headers := http2.HeadersFrameParam{StreamID: 2*call + 1, BlockFragment: block.Bytes(), EndHeaders: true}
		if frames.WriteHeaders(headers) != nil || frames.WriteData(headers.StreamID, false, half) != nil {
			return true
		}
	}
	_ = frames.WritePing(false, [8]byte{}) // if it fails, so does the read
	for {
		f, err := frames.ReadFrame()
		if err != nil {
			return true
		}
		if ping, ok := f.(*http2.PingFrame); ok && ping.IsAck() {
			return false
		}
	}
}

func TestBudget_ClosesStalledClientsAndKeepsOthers(t *testing.T) {
	budget := NewBudget(0)
	budget.limit = 8 << 20
	s := New(Config{
		Unfinished: budget, Log: slog.New(slog.DiscardHandler), GRPC: []grpc.ServerOption{grpc.MaxRecvMsgSize(1 << 20)},
	})
	healthpb.RegisterHealthServer(s.GRPC, health.NewServer())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	go func() { _ = s.Serve(ln) }() // ends with Stop
	defer s.Stop()
	conn, err := grpc.NewClient(ln.Addr().String(), grpc.WithTransportCredentials(insecure.NewCredentials()))
	must(t, err)
	defer conn.Close()
	client := healthpb.NewHealthClient(conn)
	ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
	defer cancel()
	watch, err := client.Watch(ctx, &healthpb.HealthCheckRequest{})
	must(t, err)
	_, err = watch.Recv()
	must(t, err)

	// Finished and rejected calls of several times the budget leave nothing counted.
	for size, want := range map[int]codes.Code{1 << 19: codes.NotFound, 2 << 20: codes.ResourceExhausted} {
		for range 40 {
			_, err := client.Check(ctx, &healthpb.HealthCheckRequest{Service: strings.Repeat("x", size)})
			if status.Code(err) != want {
				t.Fatalf("%d bytes: %v", size, err)
			}
		}
	}
	if sendHalves(t, ln.Addr().String(), 100) {
		t.Error("a connection within the budget was closed")
	}
	if used := budget.used.Load(); used < 100*maxFrame || used > 100*2*maxFrame {
		t.Errorf("100 half-sent calls count as %d bytes", used)
	}
	if !sendHalves(t, ln.Addr().String(), 2000) {
		t.Error("a connection over the budget stays open")
	}
	if used := budget.used.Load(); used > budget.limit {
		t.Errorf("%d bytes are held", used)
	}
	cancel()
	if _, err := watch.Recv(); status.Code(err) != codes.Canceled {
		t.Errorf("the other client's stream: %v", err)
	}
}
