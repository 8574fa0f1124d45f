package sharedport

import (
	"bytes"
	"context"
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"io"
	"log/slog"
	"math/big"
	"net"
	"net/http"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"golang.org/x/net/http2"
	"golang.org/x/net/http2/hpack"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/connectivity"
	"google.golang.org/grpc/credentials"
	"google.golang.org/grpc/credentials/insecure"
	"google.golang.org/grpc/health"
	healthpb "google.golang.org/grpc/health/grpc_health_v1"
	"google.golang.org/grpc/peer"
	"google.golang.org/grpc/status"
)

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// selfSigned returns a certificate for 127.0.0.1, and a configuration that trusts and presents it.
func selfSigned(t *testing.T) (server, client *tls.Config) {
	t.Helper()
	key, err := ecdsa.GenerateKey(elliptic.P256(), rand.Reader)
	must(t, err)
	c := &x509.Certificate{
		SerialNumber: big.NewInt(1), Subject: pkix.Name{CommonName: "alice"}, NotBefore: time.Now().Add(-time.Hour),
		NotAfter:    time.Now().Add(time.Hour),
		IPAddresses: []net.IP{net.IPv4(127, 0, 0, 1)}, IsCA: true, BasicConstraintsValid: true,
	}
	der, err := x509.CreateCertificate(rand.Reader, c, c, &key.PublicKey, key)
	must(t, err)
	leaf, err := x509.ParseCertificate(der)
	must(t, err)
	pool := x509.NewCertPool()
	pool.AddCert(leaf)
	pair := tls.Certificate{Certificate: [][]byte{der}, PrivateKey: key}
	return &tls.Config{
			Certificates: []tls.Certificate{pair}, ClientCAs: pool, ClientAuth: tls.RequireAndVerifyClientCert,
			NextProtos: []string{"h2", "http/1.1"},
		},
		&tls.Config{Certificates: []tls.Certificate{pair}, RootCAs: pool}
}

// serve serves gRPC's health service, which calls look at if it isn't nil, and over HTTP the
// protocol and the client's name.
func serve(t *testing.T, conf *tls.Config, look func(context.Context)) string {
	t.Helper()
	_, address := start(t, conf, look)
	return address
}

func start(t *testing.T, conf *tls.Config, look func(context.Context)) (*Server, string) {
	t.Helper()
	s := New(Config{
		TLS: conf, Log: slog.New(slog.DiscardHandler),
		Settings: []http2.Setting{{ID: http2.SettingMaxConcurrentStreams, Val: 100}},
		GRPC: []grpc.ServerOption{grpc.ChainUnaryInterceptor(func(ctx context.Context, r any, _ *grpc.UnaryServerInfo,
			h grpc.UnaryHandler) (any, error) {
			if look != nil {
				look(ctx)
			}
			return h(ctx, r)
		})},
		HTTP: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
			name := "nobody"
			if r.TLS != nil {
				name = r.TLS.VerifiedChains[0][0].Subject.CommonName
			}
			fmt.Fprintf(w, "%s %s %s", r.Proto, name, r.URL.Path)
		}),
	})
	healthpb.RegisterHealthServer(s.GRPC, health.NewServer())
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }()
	t.Cleanup(func() {
		s.Stop()
		if err := <-ended; err != nil {
			t.Errorf("Serve: %v", err)
		}
	})
	return s, ln.Addr().String()
}

// client speaks the protocols only.
func client(conf *tls.Config, allow func(*http.Protocols)) *http.Client {
	var p http.Protocols
	allow(&p)
	return &http.Client{Transport: &http.Transport{TLSClientConfig: conf, Protocols: &p}, Timeout: 5 * time.Second}
}

func get(t *testing.T, c *http.Client, url string) string {
	t.Helper()
	r, err := c.Get(url)
	if err != nil {
		return err.Error()
	}
	defer r.Body.Close()
	body, err := io.ReadAll(r.Body)
	must(t, err)
	return string(body)
}

func check(t *testing.T, addr string, creds credentials.TransportCredentials) {
	t.Helper()
	c, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
	must(t, err)
	defer c.Close()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	for range 3 {
		if r, err := healthpb.NewHealthClient(c).Check(ctx, &healthpb.HealthCheckRequest{}); err != nil ||
			r.Status != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("gRPC: %v, %v", r, err)
		}
	}
	watch, err := healthpb.NewHealthClient(c).Watch(ctx, &healthpb.HealthCheckRequest{})
	must(t, err)
	if r, err := watch.Recv(); err != nil || r.Status != healthpb.HealthCheckResponse_SERVING {
		t.Errorf("a stream: %v, %v", r, err)
	}
}

func TestOnePortSpeaksGRPCAndHTTPInPlainText(t *testing.T) {
	addr := serve(t, nil, nil)
	h1 := client(nil, func(p *http.Protocols) { p.SetHTTP1(true) })
	h2 := client(nil, func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) })
	for range 2 { // the second on the same connection
		check(t, addr, insecure.NewCredentials())
		if got := get(t, h1, "http://"+addr+"/x"); got != "HTTP/1.1 nobody /x" {
			t.Errorf("HTTP/1.1: %s", got)
		}
		if got := get(t, h2, "http://"+addr+"/x"); got != "HTTP/2.0 nobody /x" {
			t.Errorf("HTTP/2: %s", got)
		}
	}
}

func TestOnePortSpeaksGRPCAndHTTPOverTLS(t *testing.T) {
	server, trusting := selfSigned(t)
	var name string
	addr := serve(t, server, func(ctx context.Context) {
		p, _ := peer.FromContext(ctx)
		name = p.AuthInfo.(credentials.TLSInfo).State.VerifiedChains[0][0].Subject.CommonName
	})
	h1 := client(trusting, func(p *http.Protocols) { p.SetHTTP1(true) })
	h2 := client(trusting, func(p *http.Protocols) { p.SetHTTP2(true) })
	for range 2 {
		if check(t, addr, credentials.NewTLS(trusting.Clone())); name != "alice" {
			t.Errorf("gRPC knows the client as %q", name)
		}
		if got := get(t, h1, "https://"+addr+"/x"); got != "HTTP/1.1 alice /x" {
			t.Errorf("HTTP/1.1: %s", got)
		}
		if got := get(t, h2, "https://"+addr+"/x"); got != "HTTP/2.0 alice /x" {
			t.Errorf("HTTP/2: %s", got)
		}
	}
	nameless := trusting.Clone()
	nameless.Certificates = nil
	if got := get(t, client(nameless, func(p *http.Protocols) { p.SetHTTP1(true) }),
		"https://"+addr); !strings.Contains(got, "certificate required") {
		t.Errorf("without a certificate: %s", got)
	}
}

func TestTheWrongSchemeIsExplained(t *testing.T) {
	server, trusting := selfSigned(t)
	plain, secure := serve(t, nil, nil), serve(t, server, nil)
	h1 := client(trusting, func(p *http.Protocols) { p.SetHTTP1(true) })
	if got := get(t, h1, "http://"+secure+"/version"); !strings.Contains(got, "use https://") {
		t.Errorf("plain text at a TLS port: %s", got)
	}
	if got := get(t, h1, "https://"+plain+"/version"); !strings.Contains(got,
		"server gave HTTP response to HTTPS client") {
		t.Errorf("TLS at a plain port: %s", got)
	}
	for addr, creds := range map[string]credentials.TransportCredentials{
		plain: credentials.NewTLS(trusting.Clone()), secure: insecure.NewCredentials(),
	} {
		c, err := grpc.NewClient(addr, grpc.WithTransportCredentials(creds))
		must(t, err)
		defer c.Close()
		if _, err := healthpb.NewHealthClient(c).Check(t.Context(),
			&healthpb.HealthCheckRequest{}); status.Code(err) != codes.Unavailable ||
			!strings.Contains(err.Error(), "HTTP/1.1 header") &&
				!strings.Contains(err.Error(), "does not look like a TLS handshake") {
			t.Errorf("gRPC: %v", err)
		}
	}
}

// settingsSeen sends a request with the content type, as soon as the server's settings have come if
// patient, and counts the server's settings and acknowledgements until it is answered.
func settingsSeen(t *testing.T, addr, contentType string, patient bool) (settings, acknowledged int, code string) {
	t.Helper()
	c, err := net.Dial("tcp", addr)
	must(t, err)
	defer c.Close()
	must(t, c.SetDeadline(time.Now().Add(5*time.Second)))
	_, err = io.WriteString(c, http2.ClientPreface)
	must(t, err)
	f := http2.NewFramer(c, c)
	f.ReadMetaHeaders = hpack.NewDecoder(4096, nil)
	must(t, f.WriteSettings(http2.Setting{ID: http2.SettingInitialWindowSize, Val: 1 << 20}))
	ask := func() {
		var block bytes.Buffer
		e := hpack.NewEncoder(&block)
		for _, h := range [][2]string{
			{":method", "POST"}, {":scheme", "http"}, {":path", "/grpc.health.v1.Health/Check"}, {":authority", addr},
			{"content-type", contentType}, {"te", "trailers"},
		} {
			must(t, e.WriteField(hpack.HeaderField{Name: h[0], Value: h[1]}))
		}
		must(t, f.WriteHeaders(http2.HeadersFrameParam{StreamID: 1, BlockFragment: block.Bytes(), EndHeaders: true}))
		must(t, f.WriteData(1, true, make([]byte, 5)))
	}
	if !patient {
		ask()
	}
	for code == "" || acknowledged == 0 {
		frame, err := f.ReadFrame()
		must(t, err)
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				acknowledged++
				continue
			}
			settings++
			must(t, f.WriteSettingsAck())
			if settings == 1 && patient {
				ask()
			}
		case *http2.MetaHeadersFrame:
			if code == "" {
				code = frame.PseudoValue("status")
			}
		case *http2.GoAwayFrame:
			t.Fatalf("the server gives up: %v %s", frame.ErrCode, frame.DebugData())
		}
	}
	// A client counts acknowledgements, and so does the server: one more request shows whether
	// either has had enough.
	must(t, f.WritePing(false, [8]byte{1}))
	for {
		frame, err := f.ReadFrame()
		must(t, err)
		switch frame := frame.(type) {
		case *http2.SettingsFrame:
			if frame.IsAck() {
				acknowledged++
			} else {
				settings++
				must(t, f.WriteSettingsAck())
			}
		case *http2.GoAwayFrame:
			t.Fatalf("the server gives up: %v %s", frame.ErrCode, frame.DebugData())
		case *http2.PingFrame:
			if frame.IsAck() {
				return settings, acknowledged, code
			}
			must(t, f.WritePing(true, frame.Data))
		}
	}
}

// HTTP/2 clients such as nghttp2 close a connection on which settings are acknowledged that they
// have not sent.
func TestSettingsAreAcknowledgedOnce(t *testing.T) {
	addr := serve(t, nil, nil)
	for _, contentType := range []string{"application/grpc", "text/plain"} {
		for _, patient := range []bool{false, true} {
			settings, acknowledged, code := settingsSeen(t, addr, contentType, patient)
			if settings != 2 || acknowledged != 1 || code != "200" {
				t.Errorf("%s, patient %v: %d settings, %d acknowledgements, status %s",
					contentType, patient, settings, acknowledged, code)
			}
		}
	}
}

// A proxy may use one connection for health checks and for gRPC.
func TestGRPCOnAConnectionThatBeganWithHTTP(t *testing.T) {
	addr := serve(t, nil, nil)
	h2 := client(nil, func(p *http.Protocols) { p.SetUnencryptedHTTP2(true) })
	if got := get(t, h2, "http://"+addr+"/x"); got != "HTTP/2.0 nobody /x" {
		t.Fatal(got)
	}
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+addr+"/grpc.health.v1.Health/Check",
		bytes.NewReader(make([]byte, 5)))
	must(t, err)
	r.Header.Set("Content-Type", "application/grpc")
	r.Header.Set("TE", "trailers")
	answer, err := h2.Do(r)
	must(t, err)
	defer answer.Body.Close()
	body, err := io.ReadAll(answer.Body)
	if err != nil || answer.Trailer.Get("Grpc-Status") != "0" || len(body) != 7 {
		t.Errorf("%v, %v, %x, %v", answer.Status, answer.Trailer, body, err)
	}
}

func TestStop_DoesNotWaitForSilentClients(t *testing.T) {
	s := New(Config{Log: slog.New(slog.DiscardHandler), HTTP: http.NotFoundHandler()})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	ended := make(chan error, 1)
	go func() { ended <- s.Serve(ln) }()
	for _, begun := range []string{
		"", "GET / HT", http2.ClientPreface, http2.ClientPreface + "\x00\x00\x00\x04\x00\x00\x00\x00\x00",
	} {
		c, err := net.Dial("tcp", ln.Addr().String())
		must(t, err)
		defer c.Close()
		_, err = io.WriteString(c, begun)
		must(t, err)
	}
	time.Sleep(20 * time.Millisecond) // so that they are being looked at; if not, this proves less
	began := time.Now()
	s.Stop()
	if err := <-ended; err != nil || time.Since(began) > detectTimeout/2 {
		t.Errorf("Serve: %v, after %v", err, time.Since(began))
	}
}

// pipes is a listener of connections in memory.
type pipes chan net.Conn

func (p pipes) Accept() (net.Conn, error) {
	if c, ok := <-p; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (p pipes) Close() error   { close(p); return nil }
func (p pipes) Addr() net.Addr { return &net.UnixAddr{Name: "pipe"} }

// gRPC's clients may connect long before they ask.
func TestASilentGRPCClientIsServedLater(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := New(Config{Log: slog.New(slog.DiscardHandler), HTTP: http.NotFoundHandler()})
		healthpb.RegisterHealthServer(s.GRPC, health.NewServer())
		ln := make(pipes)
		go s.Serve(ln)
		defer s.Stop()
		c, err := grpc.NewClient("passthrough:///pipe",
			grpc.WithTransportCredentials(insecure.NewCredentials()), grpc.WithIdleTimeout(0),
			grpc.WithContextDialer(func(context.Context, string) (net.Conn, error) {
				near, far := net.Pipe()
				ln <- far
				return near, nil
			}))
		must(t, err)
		defer c.Close()
		for c.Connect(); c.GetState() != connectivity.Ready; {
			c.WaitForStateChange(t.Context(), c.GetState())
		}
		connected := time.Now()
		time.Sleep(10 * http2Silence)
		if r, err := healthpb.NewHealthClient(c).Check(t.Context(), &healthpb.HealthCheckRequest{}); err != nil ||
			r.Status != healthpb.HealthCheckResponse_SERVING {
			t.Errorf("%v after its connection: %v, %v", time.Since(connected), r, err)
		}
	})
}

// A frame may announce 16 MB. No memory may be allocated before the data arrives.
func TestAnnouncedFramesTakeNoMemory(t *testing.T) {
	addr := serve(t, nil, nil)
	const clients = 20
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range clients {
		c, err := net.Dial("tcp", addr)
		must(t, err)
		defer c.Close()
		_, err = io.WriteString(c, http2.ClientPreface+"\xff\xff\xff\x00\x00\x00\x00\x00\x01") // a DATA frame's header
		must(t, err)
		must(t, c.SetReadDeadline(time.Now().Add(10*time.Second)))
		_, err = io.Copy(io.Discard, c) // until it is refused
		must(t, err)
	}
	runtime.ReadMemStats(&after)
	if took := after.TotalAlloc - before.TotalAlloc; took > clients<<20 {
		t.Errorf("%d clients took %d MB", clients, took>>20)
	}
}
