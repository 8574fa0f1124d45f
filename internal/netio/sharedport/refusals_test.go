package sharedport

import (
	"bytes"
	"log/slog"
	"net"
	"net/http"
	"strings"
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
	for range 2 { // the repeat isn't logged
		get(t, client(trusting, func(p *http.Protocols) { p.SetHTTP1(true) }), "http://"+addr)
		get(t, client(nameless, func(p *http.Protocols) { p.SetHTTP1(true) }), "https://"+addr)
	}
	for _, want := range []string{"use https://", "client didn't provide a certificate"} {
		select {
		case line := <-said.ch:
			if !strings.Contains(line, want) || !strings.Contains(line, "127.0.0.1") {
				t.Errorf("%s; want %q", line, want)
			}
		case <-time.After(10 * time.Second):
			t.Errorf("nothing is logged; want %q", want)
		}
	}
	s.Stop()
	if len(said.ch) > 0 {
		t.Errorf("also logged: %s", <-said.ch)
	}
}
