package members

import (
	"net/netip"
	"strings"
	"syscall"
	"testing"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/hostcache"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/status/words"
)

func TestListening_IgnoresVirtualAddresses(t *testing.T) {
	for ip, want := range map[string]bool{"192.0.2.50": false, "192.0.2.1": true} {
		absent := hostcache.Absence{
			Address: ip + ":7443", IPs: []netip.Addr{netip.MustParseAddr(ip)}, Err: syscall.EADDRNOTAVAIL,
		}
		c := Listening("node1", []hostcache.Absence{absent}, []config.VIP{{Address: "192.0.2.50/24"}})
		if c.Fails() != want {
			t.Errorf("without %s, Fails() = %v; want %v", ip, c.Fails(), want)
		}
	}
}

func TestMoved_PrintsValidYAMLAndKeepsADirectCable(t *testing.T) {
	peer := member.Peer{
		Name: "node2", Role: record.Data,
		Raft: "[2001:db8::2]:2384", Peer: "[2001:db8::2]:2383", Postgres: "192.0.2.2:5433",
	}
	move := moved(peer, netip.MustParseAddr("2001:db8::9"))
	c := words.SayOne(health.Fail(healthcode.MemberUnreachable, peer.Name, move))
	_, entry, _ := strings.Cut(c.Remedy[1], "members:")

	cfg, err := config.ParseWitness("test", []byte("node: witness\ndata_dir: /d\nlisten: ':2384'\nmembers:"+entry))
	want := config.Member{Raft: "[2001:db8::9]:2384", Peer: "[2001:db8::9]:2383", Postgres: peer.Postgres}
	if got := cfg.Members[peer.Name]; err != nil || got != want {
		t.Errorf("the entry is %v, %v; want %v", got, err, want)
	}
}
