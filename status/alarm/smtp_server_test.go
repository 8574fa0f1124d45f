package alarm

import (
	"bufio"
	"crypto/tls"
	"encoding/base64"
	"encoding/pem"
	"net"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
)

// smtpServer is a mail server that keeps what it gets.
type smtpServer struct {
	t    *testing.T
	ln   net.Listener
	tls  *tls.Config
	caps []string // what it offers after EHLO
	// hangs means that it doesn't answer QUIT.
	hangs bool
	// greylisted is set once the recipient grey@ has been deferred.
	greylisted atomic.Bool

	mu sync.Mutex // guards the fields below
	// said has the client's lines, decoded; mail is the last message.
	said []string
	mail string
}

// localTLS returns a certificate for 127.0.0.1, and its CA file.
func localTLS(t *testing.T) (*tls.Config, string) {
	s := httptest.NewTLSServer(nil)
	t.Cleanup(s.Close)
	file := filepath.Join(t.TempDir(), "ca.pem")
	text := pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: s.Certificate().Raw})
	if err := os.WriteFile(file, text, 0o600); err != nil {
		t.Fatal(err)
	}
	return &tls.Config{Certificates: s.TLS.Certificates}, file
}

// serveSMTP starts a server on loopback. implicitTLS selects TLS from the start.
func serveSMTP(t *testing.T, secure *tls.Config, implicitTLS bool, caps ...string) *smtpServer {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	if implicitTLS {
		ln = tls.NewListener(ln, secure)
	}
	s := &smtpServer{t: t, ln: ln, tls: secure, caps: caps}
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := ln.Accept()
			if err != nil {
				return
			}
			wg.Go(func() { s.talk(c) })
		}
	})
	t.Cleanup(func() { ln.Close(); wg.Wait() })
	return s
}

func (s *smtpServer) talk(c net.Conn) {
	defer func() { c.Close() }()
	r := bufio.NewReader(c)
	say := func(line string) { _, _ = c.Write([]byte(line + "\r\n")) }
	hear := func() (string, bool) {
		line, err := r.ReadString('\n')
		line = strings.TrimSpace(line)
		s.mu.Lock()
		s.said = append(s.said, line)
		s.mu.Unlock()
		return line, err == nil
	}
	say("220 test")
	for {
		line, ok := hear()
		verb, rest, _ := strings.Cut(line, " ")
		switch {
		case !ok:
			return
		case verb == "EHLO":
			say("250-test")
			for _, x := range s.caps {
				say("250-" + x)
			}
			say("250 8BITMIME")
		case verb == "STARTTLS":
			say("220 ready")
			c = tls.Server(c, s.tls)
			r = bufio.NewReader(c)
		case line == "AUTH LOGIN":
			for _, question := range []string{"Username:", "Password:"} {
				say("334 " + base64.StdEncoding.EncodeToString([]byte(question)))
				answer, _ := hear()
				s.keepDecoded(answer)
			}
			say("235 welcome")
		case verb == "AUTH":
			s.keepDecoded(strings.TrimPrefix(rest, "PLAIN "))
			say("235 welcome")
		case verb == "DATA":
			say("354 send data")
			var b strings.Builder
			for {
				line, err := r.ReadString('\n')
				if err != nil || line == ".\r\n" {
					break
				}
				b.WriteString(line)
			}
			s.mu.Lock()
			s.mail = b.String()
			s.mu.Unlock()
			say("250 taken")
		case verb == "QUIT" && s.hangs:
			_, _ = hear() // until the client hangs up
		case strings.HasPrefix(line, "RCPT TO:<grey@") && !s.greylisted.Swap(true):
			say("450 4.2.0 try again later")
		case strings.HasPrefix(line, "RCPT TO:<gone@"):
			say("550 5.1.1 no such mailbox")
		default:
			say("250 fine")
		}
	}
}

func (s *smtpServer) keepDecoded(text string) {
	b, err := base64.StdEncoding.DecodeString(text)
	if err != nil {
		s.t.Errorf("%q: %v", text, err)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	s.said = append(s.said, string(b))
}

func (s *smtpServer) heard() (said, mail string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return strings.Join(s.said, "\n"), s.mail
}
