package pgproxy

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/binary"
	"errors"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

func message(kind byte, body string) []byte {
	return append(binary.BigEndian.AppendUint32([]byte{kind}, uint32(4+len(body))), body...)
}

func TestCommitWatcher_FindsEarlyCommitsAcrossChunks(t *testing.T) {
	warning := "SWARNING\x00VWARNING\x00C01000\x00Mabgebrochen\x00Fsyncrep.c\x00L1\x00RSyncRepWaitForLSN\x00\x00"
	for name, c := range map[string]struct {
		stream []byte
		want   bool
	}{
		"a call":               {append(message('D', "CALL\x00"), message('C', "CALL\x00")...), true},
		"two phases":           {message('C', "COMMIT PREPARED\x00"), true},
		"a warning":            {append(message('N', warning), message('C', "INSERT 0 1\x00")...), true},
		"an insert":            {append(message('1', ""), message('C', "INSERT 0 1\x00")...), false},
		"data that look so":    {message('D', string(message('C', "CALL\x00"))), false},
		"another notice":       {message('N', "SNOTICE\x00MCALL\x00\x00"), false},
		"a notice of any size": {append(message('N', string(make([]byte, 3*keepBytes))), message('C', "DO\x00")...), true},
	} {
		for size := 1; size <= len(c.stream); size++ {
			var w commitWatcher
			found := false
			for rest := c.stream; len(rest) > 0; rest = rest[min(size, len(rest)):] {
				found = w.early(rest[:min(size, len(rest))]) || found
			}
			if found != c.want {
				t.Fatalf("%s, in chunks of %d: %v", name, size, found)
			}
		}
	}
}

func TestRelay_DelaysResponseUntilCommitIsDurable(t *testing.T) {
	p := newFakePostgres(t)
	var durable atomic.Bool
	_, at := start(t, &fakeGate{}, p.socket, func(c *Config) {
		c.Committed = func(context.Context) error {
			if durable.Load() {
				return nil
			}
			return errors.New("not yet")
		}
	})
	client, server := connected(t, p, at)
	insert, call := message('C', "INSERT 0 1\x00"), message('C', "CALL\x00")
	write(t, server, insert)
	read(t, client, string(insert))
	write(t, server, call)
	_ = client.SetReadDeadline(time.Now().Add(100 * time.Millisecond))
	if n, err := client.Read(make([]byte, 1)); err == nil {
		t.Fatalf("%d bytes were answered before the commit was durable", n)
	}
	_ = client.SetReadDeadline(time.Now().Add(20 * time.Second))
	durable.Store(true)
	read(t, client, string(call))
}

func TestSharedCheck_CallersShareALaterCheck(t *testing.T) {
	var asked atomic.Int32
	first := make(chan struct{})
	s := sharedCheck{turn: make(chan struct{}, 1), ask: func(context.Context) error {
		if asked.Add(1) == 1 {
			<-first
		}
		return nil
	}}
	var all sync.WaitGroup
	all.Go(func() { _ = s.wait(t.Context()) })
	for asked.Load() == 0 {
		time.Sleep(time.Millisecond)
	}
	for range 50 {
		all.Go(func() { _ = s.wait(t.Context()) })
	}
	for s.clock.Load() < 52 { // all have arrived
		time.Sleep(time.Millisecond)
	}
	close(first)
	all.Wait()
	if n := asked.Load(); n != 2 {
		t.Errorf("asked %d times", n)
	}
	if _ = s.wait(t.Context()); asked.Load() != 3 {
		t.Error("a later caller got an old result")
	}
}

// As libpq 17 with sslnegotiation=direct.
func TestRelay_DirectTLS(t *testing.T) {
	ca := newAuthority(t)
	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM([]byte(ca.PEM()))
	for name, protocols := range map[string][]string{"PostgreSQL's": {alpn}, "none": nil, "another": {"h2"}} {
		t.Run(name, func(t *testing.T) {
			p := newFakePostgres(t)
			_, at := start(t, &fakeGate{}, p.socket, withTLS(t, ca), func(c *Config) { c.TLS.NextProtos = nil })
			client := tls.Client(dial(t, at), &tls.Config{RootCAs: roots, ServerName: "localhost", NextProtos: protocols})
			if name != "PostgreSQL's" {
				if _, err := client.Read(make([]byte, 1)); err == nil {
					t.Error("it is admitted")
				}
				return
			}
			write(t, client, startup("clerk", "shop"))
			read(t, client, echo(t, p.accept(t), "hello"))
		})
	}
}
