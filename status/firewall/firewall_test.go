package firewall

import (
	"context"
	"errors"
	"net"
	"net/netip"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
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

func TestBlockedOnlyHere_OnlyADifferenceIsAnObstacle(t *testing.T) {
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
		if got := blockedOnlyHere(sharedPorts(cfg), []uint32{c.blocked}, []portState{c.there}); (got != nil) != c.fails {
			t.Errorf("%+v: %+v", c, got)
		}
	}
}

func TestJudge_ADeadPodIsNoFirewall(t *testing.T) {
	// Each letter is one check. b: port 80 is blocked. n: that, with a Node that isn't ready. e: that, with
	// unknown Nodes. o: our own port is blocked, with a Node that isn't ready. A dot: all ports answer.
	for checks, want := range map[string]string{
		"bbbbbb.":     "????FF.",
		"bbbb.bbbb":   "????.????",
		"bbbbnnnnnb.": "??????????.",
		"eeeeee":      "??????",
		"o":           "F",
	} {
		var step rune
		c := Checker{UnreadyNodes: func(context.Context) ([]string, error) {
			switch step {
			case 'n', 'o':
				return []string{"agent"}, nil
			case 'e':
				return nil, errors.New("the datastore is unavailable")
			}
			return nil, nil
		}}

		got := ""
		for _, step = range checks {
			blocked := map[rune][]uint32{'b': {80}, 'n': {80}, 'e': {80}, 'o': {80, 7443}}[step]
			result := c.judge(t.Context(), config.Node{Name: "a"}, map[uint32]string{7443: "apiserver.listen"}, blocked)
			got += map[health.Status]string{health.OK: ".", health.Unknown: "?", health.Failing: "F"}[result.Status]
		}
		if got != want {
			t.Errorf("the checks %s gave %s; want %s", checks, got, want)
		}
	}
}
