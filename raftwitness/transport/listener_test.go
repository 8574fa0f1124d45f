package transport

import (
	"context"
	"encoding/binary"
	"encoding/json"
	"errors"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"kineshim/raftwitness/member"
	"kineshim/raftwitness/votertest"

	"github.com/hashicorp/raft"

	"kineshim/testkit/testenv"
)

// speak sends bytes to the listener and returns what it answers until it closes the connection.
func speak(t *testing.T, l *Listener, b []byte) (answer string, took time.Duration) {
	t.Helper()
	start := time.Now()
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	c.SetDeadline(time.Now().Add(votertest.Patience))
	if _, err := c.Write(b); err != nil {
		t.Fatal(err)
	}
	got, err := io.ReadAll(c)
	var timeout net.Error
	if errors.As(err, &timeout) && timeout.Timeout() {
		t.Fatalf("the connection is still open after %v", votertest.Patience)
	}
	return string(got), time.Since(start)
}

func frame(length int, body string) []byte {
	b := binary.BigEndian.AppendUint16([]byte(magic), uint16(length))
	return append(b, body...)
}

func TestListener_RefusalsGiveTheReason(t *testing.T) {
	l := listen(t, "w")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	testGroup(t, ids["w"], l, nil)
	w := ids["w"].ServerID
	for _, tc := range []struct {
		name  string
		spoil func(*member.Identity)
		to    string
		want  string
	}{
		{"another cluster", func(id *member.Identity) { id.ClusterID = "other" }, w, `cluster "other" is not known here`},
		{
			"an older incarnation of the callee", func(*member.Identity) {}, "w-00000000",
			`expected "w-00000000", but this is "` + w + `": one of the two was re-enrolled`,
		},
		{
			"another promise", func(id *member.Identity) {
				id.Promise = time.Second
			}, w, "the caller's heartbeat timeout is 1s, but this voter's is 300ms: they must be equal",
		},
		{
			"an older incarnation of the caller", func(id *member.Identity) {
				id.ServerID = "a-00000000"
			}, w, `"a-00000000" is not a voter of this cluster`,
		},
	} {
		t.Run(tc.name, func(t *testing.T) {
			id := ids["a"]
			tc.spoil(&id)
			dial := func(string, time.Duration) (net.Conn, error) { return net.Dial("tcp", l.Addr().String()) }
			g := NewGroup(Config{Identity: id, Dial: dial, Address: func(string) (string, bool) { return "w.example:1", true }})
			c, err := g.Dial(raft.ServerAddress(tc.to), time.Second)
			if err == nil {
				c.Close()
				t.Fatal("not refused")
			}
			if !strings.Contains(err.Error(), tc.want) || !strings.Contains(err.Error(), "w.example:1") {
				t.Errorf("got %v, want %q", err, tc.want)
			}
		})
	}
}

func TestListener_ExpectsCallsWhileAVoterStops(t *testing.T) {
	l := listen(t, "w")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	g := testGroup(t, ids["w"], l, nil)
	l.mu.Lock()
	l.changed = time.Now().Add(-voterGrace)
	l.mu.Unlock()
	if l.isTransient(errUnknownCluster) {
		t.Error("a call for another cluster would not be logged")
	}
	g.Close()
	if _, err := l.admit(nil, ids["w"].ClusterID, &Call{}); err == nil || !l.isTransient(err) {
		t.Errorf("a call for the stopped voter would be admitted or logged: %v", err)
	}
}

func TestDialRefusesStrangers(t *testing.T) {
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": "127.0.0.1:1"})
	g := testGroup(t, ids["a"], listen(t, "a"), nil)
	if _, err := g.Dial("x-1", time.Second); err == nil || !strings.Contains(err.Error(), `"x-1": not a voter`) {
		t.Error(err)
	}
}

func TestDialTimesOut(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0") // the kernel accepts, nobody answers
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": ln.Addr().String()})
	g := testGroup(t, ids["a"], listen(t, "a"), nil)
	start := time.Now()
	if _, err := g.Dial(raft.ServerAddress(ids["w"].ServerID), 100*time.Millisecond); err == nil {
		t.Error("a connection to a server that says nothing")
	}
	if d := time.Since(start); d > votertest.Patience/2 {
		t.Errorf("it took %v", d)
	}
}

func TestGarbageIsClosed(t *testing.T) {
	t.Parallel()
	l := listen(t, "w")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	testGroup(t, ids["w"], l, nil)
	valid, err := json.Marshal(hello{
		Cluster: ids["w"].ClusterID, From: ids["a"].ServerID, To: ids["w"].ServerID, Promise: votertest.Promise,
	})
	if err != nil {
		t.Fatal(err)
	}
	for name, b := range map[string][]byte{
		"HTTP":             []byte("GET / HTTP/1.1\r\nHost: w\r\n\r\n"),
		"TLS":              {0x16, 3, 1, 2, 0, 1, 0, 1, 0xfc, 3, 3},
		"too long":         frame(maxFrame+1, "x"),
		"not JSON":         frame(4, "xxxx"),
		"empty":            frame(0, ""),
		"silence":          nil,
		"half a header":    []byte(magic),
		"half a hello":     frame(len(valid), string(valid[:10])),
		"half a character": []byte("K"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			answer, took := speak(t, l, b)
			if answer != "" {
				t.Errorf("answered %q", answer)
			}
			if took > helloTimeout+votertest.Patience/4 {
				t.Errorf("open for %v", took)
			}
		})
	}
}

// greeted is how many connections are in their hello.
func greeted(l *Listener) int {
	n, _ := l.handshakes.Count()
	return n
}

func TestGroup_LimitsAndClosesItsConnections(t *testing.T) {
	l := listen(t, "w")
	ids := votertest.Identities(votertest.Promise,
		map[string]string{"a": "127.0.0.1:1", "b": "127.0.0.1:1", "w": l.Addr().String()})
	g := testGroup(t, ids["w"], l, nil)
	a := testGroup(t, ids["a"], listen(t, "a"), nil)
	var dialled, accepted []net.Conn
	for range maxAccepted {
		c, err := a.Dial(raft.ServerAddress(ids["w"].ServerID), time.Second)
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
		dialled = append(dialled, c)
		s, err := g.Accept()
		if err != nil {
			t.Fatal(err)
		}
		accepted = append(accepted, s)
	}
	ends := func(c net.Conn) bool {
		c.SetReadDeadline(time.Now().Add(votertest.Patience))
		_, err := c.Read(make([]byte, 1))
		return errors.Is(err, io.EOF) || strings.Contains(err.Error(), "reset")
	}
	if c, err := a.Dial(raft.ServerAddress(ids["w"].ServerID), time.Second); err == nil {
		if !ends(c) {
			t.Error("one connection too many is not closed")
		}
		c.Close()
	}
	accepted[0].Close() // frees a slot
	c, err := a.Dial(raft.ServerAddress(ids["w"].ServerID), time.Second)
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testenv.Until(t, "the connection waits to be accepted", func() bool { return len(g.conns) == 1 })
	dialled = append(dialled[1:], c)
	g.Close()
	for i, c := range dialled {
		if !ends(c) {
			t.Errorf("connection %d outlives its group", i)
		}
	}
	// After the one that waited, which is closed too.
	testenv.Until(t, "accept says that the group is closed", func() bool {
		_, err := g.Accept()
		return errors.Is(err, net.ErrClosed)
	})
	if _, err := a.Dial(raft.ServerAddress(ids["w"].ServerID), time.Second); err == nil ||
		!strings.Contains(err.Error(), "not known here") {
		t.Errorf("dial after close: %v", err)
	}
}

func TestListenerCloseWaitsForHellos(t *testing.T) {
	t.Parallel()
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	l := NewListener(ln, votertest.Log("w"))
	c, err := net.Dial("tcp", l.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	defer c.Close()
	testenv.Until(t, "the hello has begun", func() bool { return greeted(l) == 1 })
	ctx, cancel := context.WithTimeout(t.Context(), votertest.Patience)
	defer cancel()
	closed := make(chan error, 1)
	go func() { closed <- l.Close() }()
	select {
	case err := <-closed:
		if err != nil || greeted(l) != 0 {
			t.Errorf("%v, %d hellos are pending", err, greeted(l))
		}
	case <-ctx.Done():
		t.Fatal("does not close while somebody says nothing")
	}
}
