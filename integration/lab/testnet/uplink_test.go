package testnet

import (
	"testing"
	"time"
)

// newSiteWithUplink has echo servers on the host a, and on the remote host w.
func newSiteWithUplink(t *testing.T) *Network {
	const gateway = "10.77.0.254"
	s := newSite(t, "a", "w")
	if err := s.MoveOffSite("w", gateway, time.Millisecond, "a"); err != nil {
		t.Fatal(err)
	}

	echo(t, s, "a", 7)
	echo(t, s, "w", 7)
	return s
}

func connectOutbound(t *testing.T, s *Network) *conn {
	t.Helper()
	for end := time.Now().Add(settleWithin); time.Now().Before(end); {
		if c, err := dial(t, s, "a", "w", 7); err == nil && c.works() {
			return c
		}
	}
	t.Fatal("the site doesn't reach the remote host")
	return nil
}

func TestUplink_DropsAndCountsInboundDials(t *testing.T) {
	s := newSiteWithUplink(t)
	connectOutbound(t, s)
	if n, err := s.Uplink.Dials(); n != 0 || err != nil {
		t.Errorf("Dials() = %d, %v after an outbound connection; want 0", n, err)
	}

	if _, err := dial(t, s, "w", "a", 7); err == nil {
		t.Error("the router has admitted a connection")
	}
	if n, err := s.Uplink.Dials(); n == 0 || err != nil {
		t.Errorf("Dials() = %d, %v after an inbound dial; want at least 1", n, err)
	}
}

func TestUplink_IsReachableAfterInterfaceWasDown(t *testing.T) {
	s := newSiteWithUplink(t)
	for _, up := range []bool{false, true} {
		if err := s.SetInterface("a", up); err != nil {
			t.Fatal(err)
		}
	}

	connectOutbound(t, s)
}

func TestUplink_FaultsTakeEffect(t *testing.T) {
	for name, c := range map[string]struct {
		fault               func(*Uplink) error
		counter             func(*Uplink) (int, error)
		keepsOld, blocksNew bool
	}{
		"flush":       {fault: (*Uplink).FlushMappings, counter: (*Uplink).Unmapped},
		"new address": {fault: (*Uplink).ChangeAddress, counter: (*Uplink).Unmapped},
		"block all":   {fault: (*Uplink).BlockAll, counter: (*Uplink).Blocked, blocksNew: true},
		"block new":   {fault: (*Uplink).BlockNew, counter: (*Uplink).Blocked, keepsOld: true, blocksNew: true},
	} {
		t.Run(name, func(t *testing.T) {
			s := newSiteWithUplink(t)
			old := connectOutbound(t, s)
			if err := c.fault(s.Uplink); err != nil {
				t.Fatal(err)
			}
			if got := old.works(); got != c.keepsOld {
				t.Errorf("the old connection works: %v, want %v", got, c.keepsOld)
			}

			if c.blocksNew {
				if _, err := dial(t, s, "a", "w", 7); err == nil {
					t.Error("a new connection was not blocked")
				}
				if err := s.Uplink.Unblock(); err != nil {
					t.Fatal(err)
				}
			}
			connectOutbound(t, s)

			if n, err := c.counter(s.Uplink); n == 0 || err != nil {
				t.Errorf("the counter is %d, %v; want at least 1", n, err)
			}
		})
	}
}
