package transport

import (
	"bytes"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// A stranger that causes a new refusal each time is logged a handful of times a minute.
func TestLogOfRefusalsIsRateLimited(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var log bytes.Buffer
		r := newRefusedLog(slog.New(slog.NewTextHandler(&log, nil)))
		from := &net.TCPAddr{IP: net.IPv4(192, 0, 2, 7)}
		for i := range 1000 {
			from.Port = 1000 + i
			r.connection(from, errors.New("read hello: EOF"))
			r.connection(from, fmt.Errorf("cluster %q is not known here", strings.Repeat(fmt.Sprint(i), 1000)))
		}
		if n := strings.Count(log.String(), "\n"); n < 2 || n > 5 {
			t.Errorf("%d lines", n)
		}
		if log.Len() > 3000 {
			t.Errorf("%d bytes", log.Len())
		}
		log.Reset()
		time.Sleep(time.Minute) // of the bubble's
		r.connection(from, errors.New("read hello: EOF"))
		if !strings.Contains(log.String(), "suppressed=999") || !strings.Contains(log.String(), "192.0.2.7:") {
			t.Errorf("a minute later: %s", &log)
		}
	})
}

// Connections from one address don't lock out others.
func TestListener_LimitsConnectionsPerAddress(t *testing.T) {
	t.Parallel()
	l := listen(t, "w")
	for range 2 * maxHandshakesPerHost {
		c, err := net.Dial("tcp", l.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		defer c.Close()
	}
	testenv.Until(t, "the stranger is refused", func() bool {
		_, refused := l.handshakes.Count()
		return refused > 0
	})
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: net.IPv4(127, 0, 0, 2)}}
	c, err := d.Dial("tcp", l.Addr().String())
	if err != nil {
		testenv.Lacks(t, "a second loopback address: %v", err)
	}
	defer c.Close()
	valid := hello{Cluster: "unknown"}
	if err := writeFrame(c, valid); err != nil {
		t.Fatal(err)
	}
	c.SetDeadline(time.Now().Add(votertest.Patience))
	var r Reply
	if err := readFrame(c, &r); err != nil || !strings.Contains(r.Error, "not known here") {
		t.Errorf("a voter at another address is not heard: %+v, %v", r, err)
	}
}
