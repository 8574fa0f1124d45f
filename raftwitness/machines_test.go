package raftwitness

import (
	"net"
	"os"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"kineshim/raftwitness/transport"
	"kineshim/raftwitness/votertest"
	"kineshim/testkit/testenv"
)

func TestPing_TellsSilenceFromLocalFaults(t *testing.T) {
	for cause, want := range map[error]transport.Sighting{
		syscall.ECONNREFUSED:           transport.Heard,
		syscall.EHOSTUNREACH:           transport.Silent,
		os.ErrDeadlineExceeded:         transport.Silent,
		syscall.ENETUNREACH:            transport.Unknown,
		syscall.EADDRNOTAVAIL:          transport.Unknown,
		&net.DNSError{IsTimeout: true}: transport.Unknown,
	} {
		dial := func(string, time.Duration) (net.Conn, error) { return nil, &net.OpError{Op: "dial", Err: cause} }
		if got := ping(dial, "node2:2384"); got != want {
			t.Errorf("%v: %q, want %q", cause, got, want)
		}
	}
}

func TestAskWitnessAboutPeer_ReportsTheMachine(t *testing.T) {
	t.Parallel()
	c := newTestCluster(t, votertest.Promise)
	var off atomic.Bool
	b, _ := c.ids["a"].PeerByName("b")
	c.nodes["w"].cfg.Dial = func(address string, timeout time.Duration) (net.Conn, error) {
		if off.Load() && address == b.Raft {
			return nil, syscall.EHOSTUNREACH
		}
		return transport.DialTCP(address, timeout)
	}
	for _, name := range votertest.Names {
		c.start(name)
	}
	says := func(when string, want transport.Sighting) {
		t.Helper()
		a := c.node("a").SideChannel()
		testenv.Until(t, when+": "+string(want), func() bool { return a.AskWitnessAboutPeer() == want })
	}
	says("all run", transport.Heard)
	c.stop("b")
	says("only the voter is down", transport.Heard)
	off.Store(true)
	says("the machine is off", transport.Silent)
	c.stop("w")
	says("the witness is down", transport.Unknown)
}

func TestAskWitnessAboutPeer_CountsAConfiguredAddressOnlyForItsServer(t *testing.T) {
	t.Parallel()
	const configured = "192.0.2.7:2384"

	for listener, want := range map[string]transport.Sighting{"b": transport.Heard, "a": transport.Silent} {
		c := newTestCluster(t, votertest.Promise)
		witness := &c.nodes["w"].cfg
		witness.Address = func(name string) string { return map[string]string{"b": configured}[name] }
		witness.Dial = func(address string, timeout time.Duration) (net.Conn, error) {
			if address != configured {
				return nil, syscall.EHOSTUNREACH
			}
			return transport.DialTCP(c.nodes[listener].port.Addr().String(), timeout)
		}

		for _, name := range votertest.Names {
			c.start(name)
		}
		testenv.Until(t, listener+" listens there: "+string(want), func() bool {
			return c.node("a").SideChannel().AskWitnessAboutPeer() == want
		})
	}
}
