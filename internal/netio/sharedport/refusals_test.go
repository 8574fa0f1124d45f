package sharedport

import (
	"bytes"
	"crypto/x509"
	"log/slog"
	"net"
	"net/http"
	"regexp"
	"sync"
	"testing"
	"time"
)

// lines are those of a log, as they are written.
type lines struct{ ch chan string }

func (l lines) Write(p []byte) (int, error) {
	l.ch <- string(bytes.TrimSpace(p))
	return len(p), nil
}

// An etcd client only reports a timeout, so the reason must be in the log.
func TestServer_LogsRefusedClients(t *testing.T) {
	server, trusting := selfSigned(t)
	said := lines{make(chan string, 8)}
	s := New(Config{TLS: server, Log: slog.New(slog.NewTextHandler(said, nil)), HTTP: http.NotFoundHandler()})
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	var wg sync.WaitGroup
	wg.Go(func() { _ = s.Serve(ln) })
	defer wg.Wait()
	defer s.Stop()
	addr := ln.Addr().String()

	silent, err := net.Dial("tcp", addr) // as a load balancer asks whether anyone listens
	must(t, err)
	silent.Close()
	nameless := trusting.Clone()
	nameless.Certificates = nil
	distrusting := trusting.Clone()
	distrusting.RootCAs = x509.NewCertPool()
	for range 2 { // the repeat isn't logged
		get(t, client(trusting, func(p *http.Protocols) { p.SetHTTP1(true) }), "http://"+addr)
		get(t, client(nameless, func(p *http.Protocols) { p.SetHTTP1(true) }), "https://"+addr)
		get(t, client(distrusting, func(p *http.Protocols) { p.SetHTTP1(true) }), "https://"+addr)
	}
	wants := []string{
		`WARN msg="refused a client" from=127.0.0.1.*use https://`,
		`WARN msg="refused a client" from=127.0.0.1.*client didn't provide a certificate`,
		`INFO msg="a client rejected our certificate" from=127.0.0.1.*harmless`,
	}
	var logged string
	for range wants {
		select {
		case line := <-said.ch:
			logged += line + "\n"
		case <-time.After(10 * time.Second):
		}
	}
	for _, want := range wants {
		if !regexp.MustCompile(want).MatchString(logged) {
			t.Errorf("logged:\n%swant %q", logged, want)
		}
	}
	s.Stop()
	if len(said.ch) > 0 {
		t.Errorf("also logged: %s", <-said.ch)
	}
}
