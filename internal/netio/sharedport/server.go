// Package sharedport serves gRPC and HTTP at one port, in plain text or over TLS, as etcd does at
// its client port.
//
// It reads the start of each connection to detect the protocol. A gRPC connection goes to the gRPC
// server, which then reads and writes it directly. All others go to an http.Server: HTTP/1.1, and
// HTTP/2 with or without TLS.
package sharedport

import (
	"context"
	"crypto/tls"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/process/loglimit"
	"kineshim/internal/timers"

	"golang.org/x/net/http2"
	"google.golang.org/grpc"
)

const (
	// maxHeaderBytes leaves room for a browser's cookies from other services on the same host.
	maxHeaderBytes = 16 << 10
	// Slow or silent HTTP clients can't hold a connection. A handler that streams sets its own
	// deadlines with http.ResponseController.
	readTimeout, writeTimeout, idleTimeout = 5 * time.Second, 15 * time.Second, time.Minute
	// The backoff after a failed accept is the same as in net/http.
	minAcceptDelay, maxAcceptDelay = 5 * time.Millisecond, time.Second
	// goAwayDelay gives clients time to read that they should connect elsewhere. Until then they
	// start new calls here, which are answered.
	goAwayDelay = 100 * time.Millisecond
	// answerDelay gives the last answers time to leave. gRPC sends one after its handler has
	// returned, and doesn't report when.
	answerDelay = 200 * time.Millisecond
	// callsPoll is then the interval of checks for calls in progress. It is about as long as a
	// commit.
	callsPoll = time.Millisecond
)

// Config configures a Server.
type Config struct {
	// TLS is the configuration for TLS; nil: the port serves plain text.
	TLS *tls.Config
	// GRPC are the options of the gRPC server, without credentials. Interceptors must be chained
	// ones.
	GRPC []grpc.ServerOption
	// Settings are the gRPC server's HTTP/2 settings. Clients get them before it is known which
	// server handles the connection.
	Settings []http2.Setting
	// HTTP handles all other requests. A request's TLS field is set if it came over TLS.
	HTTP http.Handler
	// Waits reports whether a unary call may last until another client does something. Retire
	// doesn't wait for it. Nil: none does.
	Waits func(method string) bool
	// Unfinished limits the memory of HTTP/2 requests that clients have not finished sending.
	// Servers may share one. Nil: no limit.
	Unfinished *Budget
	Log        *slog.Logger
}

// Server serves any number of listeners. Register services with GRPC before the first call of
// Serve.
type Server struct {
	GRPC *grpc.Server

	cfg            Config
	logLimit       *loglimit.Limiter // of refused clients
	http           *http.Server
	toGRPC, toHTTP *accept.Queue
	idleToGRPC     *accept.Queue // for clients that have sent no request within http2Silence
	// New clients have their own pacer, so they don't wait for those that are silent or have left.
	arrivals, background pacer

	// stopped is canceled by Stop, which then closes all connections that no server has taken over.
	stopped context.Context
	stop    context.CancelFunc
	// accepting is canceled by Retire or Stop. Until then, connections are accepted.
	accepting context.Context
	close     context.CancelFunc
	calls     atomic.Int64 // unary gRPC calls in progress
	start     sync.Once
	running   sync.WaitGroup // both servers, and protocol detection
	mu        sync.Mutex     // orders running.Go before Stop's running.Wait
}

// New returns a Server without listeners.
func New(cfg Config) *Server {
	s := &Server{cfg: cfg, logLimit: loglimit.New(loglimit.EveryMinute)}
	addr := &net.UnixAddr{Name: "handover", Net: "unix"} // a placeholder: each connection has its own
	s.toGRPC, s.toHTTP = accept.NewQueue(addr), accept.NewQueue(addr)
	s.idleToGRPC = accept.NewQueue(addr)
	s.stopped, s.stop = context.WithCancel(context.Background())
	s.accepting, s.close = context.WithCancel(s.stopped)
	s.GRPC = grpc.NewServer(append([]grpc.ServerOption{
		grpc.Creds(acceptedCredentials{}), grpc.ChainUnaryInterceptor(s.count),
	}, cfg.GRPC...)...)
	var protocols http.Protocols
	protocols.SetHTTP1(true)
	protocols.SetUnencryptedHTTP2(true) // TLS is terminated before the http.Server gets a connection
	s.http = &http.Server{
		Handler: http.HandlerFunc(s.answer), Protocols: &protocols, MaxHeaderBytes: maxHeaderBytes,
		ReadTimeout: readTimeout, WriteTimeout: writeTimeout, IdleTimeout: idleTimeout, ConnContext: withTLS,
		HTTP2:    &http.HTTP2Config{MaxReadFrameSize: maxFrame},
		ErrorLog: slog.NewLogLogger(cfg.Log.Handler(), slog.LevelDebug),
	}
	return s
}

// count counts calls in progress.
func (s *Server) count(ctx context.Context, req any, info *grpc.UnaryServerInfo,
	handler grpc.UnaryHandler) (any, error) {
	if s.cfg.Waits != nil && s.cfg.Waits(info.FullMethod) {
		return handler(ctx, req)
	}
	s.calls.Add(1)
	defer s.calls.Add(-1)
	return handler(ctx, req)
}

// Serve serves ln until Retire or Stop, which close it. It then returns nil.
func (s *Server) Serve(ln net.Listener) error {
	closing := sync.OnceFunc(func() { ln.Close() })
	defer closing()
	defer context.AfterFunc(s.accepting, closing)()
	s.start.Do(func() {
		s.goTracked(func() { _ = s.GRPC.Serve(s.toGRPC) }) // it ends with Stop
		s.goTracked(func() { _ = s.GRPC.Serve(pacedListener{s.idleToGRPC, &s.background}) })
		s.goTracked(func() { _ = s.http.Serve(s.toHTTP) })
	})
	handle := func(c net.Conn) {
		if !s.goTracked(func() { s.detect(c) }) {
			c.Close()
		}
	}
	loop := accept.Loop{Handle: handle, OnError: temporary, MinDelay: minAcceptDelay, MaxDelay: maxAcceptDelay}
	return loop.Run(s.accepting, pacedListener{ln, &s.arrivals})
}

// temporary reports whether it is worth accepting again. Package net has no other way to express
// that.
func temporary(err error) bool {
	var t interface{ Temporary() bool }
	return errors.As(err, &t) && t.Temporary()
}

// goTracked runs f in a goroutine that Stop waits for. It returns false after Stop.
func (s *Server) goTracked(f func()) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.stopped.Err() != nil {
		return false
	}
	s.running.Go(f)
	return true
}

// Retire makes gRPC clients send their next calls to another server, and returns when the calls in
// progress have been answered, or when ctx is done. Clients that know no other server fail. Streams
// and HTTP continue until Stop, which must follow.
func (s *Server) Retire(ctx context.Context) {
	s.close()
	go s.GRPC.GracefulStop() // returns after Stop, with the last handler; nothing waits for it
	timers.Sleep(ctx, goAwayDelay)
	for s.calls.Load() > 0 && ctx.Err() == nil {
		timers.Sleep(ctx, callsPoll)
	}
	timers.Sleep(ctx, answerDelay)
}

// Stop closes all listeners and connections, and cancels calls in progress.
func (s *Server) Stop() {
	s.mu.Lock()
	s.stop()
	s.mu.Unlock()
	s.GRPC.Stop()
	s.http.Close()
	s.running.Wait()
}

// answer passes a request to the HTTP handler, or to the gRPC server: a proxy can send gRPC calls
// on a connection that started with another request.
func (s *Server) answer(w http.ResponseWriter, r *http.Request) {
	if r.TLS == nil {
		r.TLS, _ = r.Context().Value(tlsKey{}).(*tls.ConnectionState)
	}
	if r.ProtoMajor != 2 || !strings.HasPrefix(r.Header.Get("Content-Type"), grpcContent) {
		s.cfg.HTTP.ServeHTTP(w, r)
		return
	}
	control := http.NewResponseController(w) // streams have no time limit
	if err := errors.Join(control.SetReadDeadline(time.Time{}), control.SetWriteDeadline(time.Time{})); err != nil {
		http.Error(w, err.Error(), http.StatusInternalServerError)
		return
	}
	s.GRPC.ServeHTTP(w, r)
}

// tlsKey is the context key of a connection's *tls.ConnectionState.
type tlsKey struct{}

func withTLS(ctx context.Context, c net.Conn) context.Context {
	if g, ok := c.(*routedConn); ok && g.tls != nil {
		return context.WithValue(ctx, tlsKey{}, g.tls)
	}
	return ctx
}
