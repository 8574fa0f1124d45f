package raftwitness

import (
	"math/rand/v2"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"kineshim/internal/netio/dialfailure"
	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

// faultyDialers returns a dialer for each kind of failure.
func faultyDialers(t *testing.T) map[dialfailure.Kind]dialFunc {
	port := func() (net.Listener, dialFunc) {
		ln, err := net.Listen("tcp", "127.0.0.1:0")
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { ln.Close() })
		return ln, func(_ string, timeout time.Duration) (net.Conn, error) {
			return transport.DialTCP(ln.Addr().String(), timeout)
		}
	}

	_, toHung := port() // only its kernel accepts connections
	stranger, toStranger := port()
	go func() { // exits when the port is closed
		for c, err := stranger.Accept(); err == nil; c, err = stranger.Accept() {
			c.Close()
		}
	}()
	stopped, toStopped := port()
	stopped.Close()

	return map[dialfailure.Kind]dialFunc{
		dialfailure.Refused: toStopped, dialfailure.HandshakeTimeout: toHung, dialfailure.NotAuthenticated: toStranger,
		dialfailure.NoAnswer: func(string, time.Duration) (net.Conn, error) { return nil, os.ErrDeadlineExceeded },
	}
}

func TestDialFailures_FollowTheFault(t *testing.T) {
	t.Parallel()
	seed := rand.Uint64()
	t.Log("seed", seed)

	c := newTestCluster(t, votertest.Promise)
	c.secure(votertest.NewAuthority(t, c.ids["a"].ClusterID))
	dialers := faultyDialers(t)
	dialers[""] = c.nodes["a"].cfg.Dial

	var fault atomic.Value
	fault.Store(dialfailure.Refused)
	c.nodes["a"].cfg.Dial = func(address string, timeout time.Duration) (net.Conn, error) {
		return dialers[fault.Load().(dialfailure.Kind)](address, timeout)
	}
	for _, name := range votertest.Names {
		c.start(name)
	}

	kinds := []dialfailure.Kind{
		dialfailure.NoAnswer, dialfailure.Refused, dialfailure.HandshakeTimeout, dialfailure.NotAuthenticated,
	}
	rand.New(rand.NewPCG(seed, 0)).Shuffle(len(kinds), func(i, j int) { kinds[i], kinds[j] = kinds[j], kinds[i] })

	a := c.node("a")
	shows := func(kind dialfailure.Kind) {
		fault.Store(kind)
		testenv.Until(t, "a reports "+string(kind)+" for b and w", func() bool {
			a.SideChannel().AskAlarms(nil)
			got := a.DialFailures()
			return got["b"].Kind == kind && got["w"].Kind == kind
		})
	}
	for _, kind := range kinds {
		shows(kind)
	}

	shows(dialfailure.Refused)
	testenv.Until(t, "the probe has the likely causes", func() bool {
		return strings.Contains(a.Status().Probes["w"].Problem, "rate-limits")
	})
	shows("")
}

func TestLastDials_KeepTheBestEvidence(t *testing.T) {
	const succeeded, refused, silent = "", dialfailure.Refused, dialfailure.NoAnswer
	for name, c := range map[string]struct {
		first, second, want dialfailure.Kind
		apart               time.Duration
	}{
		"a late timeout":    {succeeded, silent, succeeded, -time.Second},
		"a new timeout":     {succeeded, silent, silent, time.Second},
		"ICMP's rate limit": {refused, silent, refused, time.Second},
		"stopped, then off": {refused, silent, silent, refusalCountsFor},
		"a restart":         {refused, succeeded, succeeded, time.Second},
	} {
		var dials lastDials
		now := time.Now()
		dials.note("w", lastDial{now, dialfailure.Failure{Kind: c.first}})
		dials.note("w", lastDial{now.Add(c.apart), dialfailure.Failure{Kind: c.second}})

		if got := dials.failureOf("w").Kind; got != c.want {
			t.Errorf("%s: failureOf() = %q; want %q", name, got, c.want)
		}
	}
}
