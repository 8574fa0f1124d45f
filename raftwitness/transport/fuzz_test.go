package transport

import (
	"bytes"
	"net"
	"testing"
	"time"

	"kineshim/internal/netio/accept"
	"kineshim/internal/pki"
	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"
)

// FuzzHello: the size of a frame is limited, and what was read is written the same way.
func FuzzHello(f *testing.F) {
	for _, h := range []hello{
		{}, {Cluster: "c", From: "a-1", To: "b-1", Promise: time.Second}, {Departed: 3}, {Ask: true}, {Void: "why"},
		{Renew: []byte{1}},
	} {
		var b bytes.Buffer
		if err := writeFrame(&b, h); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Add(append([]byte(magic+"\xff\xff"), make([]byte, 1<<16)...))
	f.Fuzz(func(t *testing.T, b []byte) {
		r := bytes.NewReader(b)
		var h hello
		err := readFrame(r, &h)
		if read := len(b) - r.Len(); read > len(magic)+2+maxFrame {
			t.Fatalf("%d bytes were read", read)
		}
		if err != nil {
			return
		}
		var again bytes.Buffer
		if err := writeFrame(&again, h); err != nil {
			t.Fatal(err)
		}
		if again.Len() > len(magic)+2+maxFrame {
			return // escaped, it may be too long to be read
		}
		var got hello
		if err := readFrame(&again, &got); err != nil || mustJSON(t, got) != mustJSON(t, h) {
			t.Fatalf("%+v became %+v, %v", h, got, err)
		}
	})
}

// said is a connection on which some bytes arrive, and then nothing more.
type said struct {
	net.Conn
	r      *bytes.Reader
	answer bytes.Buffer
	closed bool
}

func (s *said) Read(b []byte) (int, error)       { return s.r.Read(b) }
func (s *said) Write(b []byte) (int, error)      { return s.answer.Write(b) }
func (s *said) Close() error                     { s.closed = true; return nil }
func (s *said) SetDeadline(time.Time) error      { return nil }
func (s *said) SetReadDeadline(time.Time) error  { return nil }
func (s *said) SetWriteDeadline(time.Time) error { return nil }
func (s *said) RemoteAddr() net.Addr             { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 1), Port: 7} }
func (s *said) LocalAddr() net.Addr              { return &net.TCPAddr{IP: net.IPv4(192, 0, 2, 2), Port: 7} }

// FuzzWelcome: whatever is sent to the port without TLS, the connection never reaches a group with
// TLS, and the reply is limited.
func FuzzWelcome(f *testing.F) {
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": "127.0.0.1:1"})
	id := ids["w"]
	id.ClusterID = "c1"
	a, err := pki.NewAuthority("c1", time.Now())
	if err != nil {
		f.Fatal(err)
	}
	dir := f.TempDir()
	e, err := id.Enrolment(a, time.Hour)
	if err == nil {
		err = e.Certificates.Save(member.CertificatesDir(dir))
	}
	if err != nil {
		f.Fatal(err)
	}
	credentials, err := id.LoadCredentials(dir)
	if err != nil {
		f.Fatal(err)
	}
	l := &Listener{groups: map[string]*Group{}}
	g := NewGroup(Config{Identity: id, Listener: l, TLS: credentials.Server(AnyMember, Protocol)})
	if err := g.Register(); err != nil {
		f.Fatal(err)
	}
	for _, h := range []hello{
		{}, {Cluster: "c1", From: ids["a"].ServerID, To: id.ServerID, Promise: votertest.Promise},
		{Cluster: "c1", Departed: 3}, {Cluster: "c1", Renew: []byte{1}},
	} {
		var b bytes.Buffer
		if err := writeFrame(&b, h); err != nil {
			f.Fatal(err)
		}
		f.Add(b.Bytes())
	}
	f.Add([]byte{accept.TLSHandshake, 3, 1, 0, 4, 1, 0, 0, 0})
	f.Fuzz(func(t *testing.T, b []byte) {
		c := &said{r: bytes.NewReader(b)}
		if err := l.handshake(&handshake{conn: c}); err == nil && !c.closed {
			t.Fatal("the connection was accepted")
		}
		if len(g.conns) > 0 || len(g.accepted) > 0 {
			t.Fatal("the group got the connection")
		}
		if c.answer.Len() > len(magic)+2+maxFrame {
			t.Fatalf("the reply has %d bytes", c.answer.Len())
		}
	})
}
