package firewall

import (
	"context"
	"net"
	"net/netip"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/testkit/testenv"
)

func TestProbe_RealFirewall(t *testing.T) {
	testenv.Program(t, "nft")
	testenv.PrivateNetwork(t, `nft 'table inet f { chain input { type filter hook input priority 0;
		tcp dport 3 drop; tcp dport 4 reject; tcp dport 5 reject with icmpx admin-prohibited; }; }'`)
	for _, host := range []netip.Addr{netip.MustParseAddr("127.0.0.1"), netip.IPv6Loopback()} {
		ln, err := net.Listen("tcp", netip.AddrPortFrom(host, 1).String())
		if err != nil {
			t.Fatal(err)
		}
		defer ln.Close()
		for port, want := range map[uint16]portState{1: open, 2: closed, 3: filtered, 4: filtered, 5: filtered} {
			ctx, cancel := context.WithTimeout(t.Context(), 1500*time.Millisecond)
			got, err := probe(ctx, netip.AddrPortFrom(host, port))
			cancel()
			if got != want || err != nil {
				t.Errorf("port %d of %s: %d, %v; want %d", port, host, got, err, want)
			}
		}
	}
}

func TestCompare_OnlyADifferenceIsAnObstacle(t *testing.T) {
	cfg := config.Node{Name: "a", HTTPListen: ":8008", VIPs: []config.VIP{{Address: "10.0.0.50"}}}
	cfg.Applications.Port = 5432
	cfg.APIServer.Listen = ":7443"
	for _, c := range []struct {
		blocked uint32
		there   portState
		fails   bool
	}{
		{5432, closed, true}, {5432, filtered, false}, {7443, closed, true}, {8008, closed, false},
		{80, open, true}, {80, closed, false}, {443, filtered, false},
	} {
		if got := compare(cfg, sharedPorts(cfg), []uint32{c.blocked}, []portState{c.there}); got.Fails() != c.fails {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}
