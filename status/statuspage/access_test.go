package statuspage

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"net"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"testing/synctest"
)

func TestAccess_WhoMayReadThePage(t *testing.T) {
	const right = "correct horse"
	file := filepath.Join(t.TempDir(), "password")
	if err := os.WriteFile(file, []byte(right+"\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	operator := func(c *x509.Certificate) error {
		if c.Subject.CommonName != "alice" {
			return errors.New("revoked")
		}
		return nil
	}
	certificate := func(name string) *tls.ConnectionState {
		c := &x509.Certificate{}
		c.Subject.CommonName = name
		return &tls.ConnectionState{PeerCertificates: []*x509.Certificate{c}}
	}
	const here, elsewhere = "127.0.0.1:5", "10.0.0.9:5"
	secure := &tls.ConnectionState{}
	for name, c := range map[string]struct {
		file, from, host string
		tls              *tls.ConnectionState
		password         string
		want             int
	}{
		"no password: loopback":            {"", here, "127.0.0.1:8008", nil, "", 200},
		"no password: localhost":           {"", "[::1]:5", "localhost:8008", nil, "", 200},
		"no password: the machine's IP":    {"", "10.0.0.1:5", "10.0.0.1:8008", nil, "", 200},
		"no password: DNS rebinding":       {"", here, "evil.example:8008", nil, "", 403},
		"no password: another machine":     {"", elsewhere, "10.0.0.1:8008", secure, "", 403},
		"no password: an operator":         {"", elsewhere, "a.example", certificate("alice"), "", 200},
		"a local proxy, anonymous":         {file, here, "127.0.0.1:8008", nil, "", 401},
		"a local proxy":                    {file, here, "127.0.0.1:8008", nil, right, 200},
		"a local proxy that forwards Host": {file, here, "status.example", nil, right, 200},
		"a missing password file":          {file + ".gone", here, "127.0.0.1:8008", nil, "", 403},
		"another machine, plain text":      {file, elsewhere, "10.0.0.1:8008", nil, right, 403},
		"another machine, anonymous":       {file, elsewhere, "10.0.0.1:8008", secure, "", 401},
		"a wrong password":                 {file, elsewhere, "10.0.0.1:8008", secure, "correct house", 401},
		"the password":                     {file, elsewhere, "a.example", secure, right, 200},
		"an operator":                      {file, elsewhere, "a.example", certificate("alice"), "", 200},
		"a revoked operator":               {file, elsewhere, "a.example", certificate("mallory"), "", 401},
	} {
		synctest.Test(t, func(t *testing.T) {
			p := Page{Access: Access{PasswordFile: c.file, Operator: operator}}
			local := &net.TCPAddr{IP: net.IPv4(10, 0, 0, 1), Port: 8008}
			ctx := context.WithValue(t.Context(), http.LocalAddrContextKey, local)
			r := httptest.NewRequestWithContext(ctx, "GET", "/status", nil)
			r.RemoteAddr, r.Host, r.TLS = c.from, c.host, c.tls
			if c.password != "" {
				r.SetBasicAuth("anybody", c.password)
			}
			w := httptest.NewRecorder()
			p.Handler(t.Context()).ServeHTTP(w, r)
			if w.Code != c.want || w.Header().Get("Content-Security-Policy") == "" {
				t.Errorf("%s: %d, want %d: %s", name, w.Code, c.want, w.Body)
			}
		})
	}
}

func TestAccess_ProxiedClientsAreNotLocal(t *testing.T) {
	for _, header := range []string{"Forwarded", "X-Forwarded-For", "X-Real-IP"} {
		r := httptest.NewRequest("GET", "http://127.0.0.1:8008/status", nil)
		r.RemoteAddr = "127.0.0.1:5"
		r.Header.Set(header, "192.0.2.1")
		if err := new(Access).check(r); err == nil || !strings.Contains(err.Error(), "page.password_file") {
			t.Errorf("with %s, check() = %v; want a refusal that names the setting", header, err)
		}
	}
}

func TestPage_LinksWorkUnderAnyProxyPath(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop() // an event stream ends after its first events
	p := pageOf(nil)
	p.Plots, _ = LoadPlots(filepath.Join(t.TempDir(), "missing")) // empty
	s := httptest.NewServer(Beside(http.NotFoundHandler(), p.Handler(stopped)))
	defer s.Close()
	var links []string
	for _, name := range []string{"page.html", "page.js"} {
		text, err := assets.ReadFile("assets/" + name)
		if err != nil {
			t.Fatal(err)
		}
		pattern := regexp.MustCompile(`(?:href=|src=|fetch\(|EventSource\()"([^":]+)"`)
		for _, m := range pattern.FindAllSubmatch(text, -1) {
			links = append(links, string(m[1]))
		}
	}
	if len(links) != 5 {
		t.Fatalf("links: %q", links)
	}
	// The path in the browser, and what the proxy turns it into.
	for public, backend := range map[string]string{
		"/status": "/status", "/ks/status": "/status", "/ks/": "/status/", "/ks": "/status", "/a/status": "/a/status",
	} {
		for _, link := range links {
			target, err := (&url.URL{Path: public}).Parse(link)
			if err != nil || target.Path != public {
				t.Fatalf("%s at %s leads to %v, %v", link, public, target, err)
			}
			r, err := http.Get(s.URL + backend + "?" + target.RawQuery)
			if err != nil {
				t.Fatal(err)
			}
			r.Body.Close()
			kind := r.Header.Get("Content-Type")
			if r.StatusCode != http.StatusOK || strings.HasPrefix(kind, "text/html") {
				t.Errorf("%s at %s: %s, %s", link, public, r.Status, kind)
			}
			if kind == "text/event-stream" && r.Header.Get("X-Accel-Buffering") != "no" {
				t.Errorf("nginx would buffer %s", link)
			}
		}
	}
}
