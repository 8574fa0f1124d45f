package subnets

import (
	"fmt"
	"math/rand/v2"
	"net/netip"
	"slices"
	"testing"

	"kineshim/testkit/testenv"
)

func TestUsable_ReadsTheKernelsFlags(t *testing.T) {
	testenv.PrivateNetwork(t, `ip link add eth0 up type veth peer name other; ip link set other up
		ip address add 192.0.2.1/24 dev eth0 valid_lft 600 preferred_lft 600
		ip address add 192.0.2.2/24 dev eth0
		ip address add 10.8.0.2 peer 10.8.0.1/24 dev eth0
		ip address add fd00::1/64 dev eth0 nodad
		ip address add 2001:db8:1::1/64 dev eth0 nodad valid_lft 600 preferred_lft 300
		ip address add 2001:db8:2::1/64 dev eth0 nodad valid_lft 600 preferred_lft 0`)

	all, err := Usable()
	if err != nil {
		t.Fatal(err)
	}
	var got []string
	for _, a := range all {
		got = append(got, fmt.Sprintf("%s %s dynamic=%v risk=%v", a.Prefix, a.Interface, a.Dynamic, a.Risk() != ""))
	}
	slices.Sort(got)

	want := []string{
		"10.8.0.2/32 eth0 dynamic=false risk=false",
		"192.0.2.1/24 eth0 dynamic=true risk=false",
		"192.0.2.2/24 eth0 dynamic=false risk=false",
		"2001:db8:1::1/64 eth0 dynamic=true risk=true",
		"fd00::1/64 eth0 dynamic=false risk=false",
	}
	if !slices.Equal(got, want) {
		t.Errorf("Usable() = %q, want %q", got, want)
	}
}

// The choice never leaves the network, changes only for the better, and misses no better address.
func TestLasting_RandomMachines(t *testing.T) {
	kinds := []struct {
		format, network, reach string
		dynamicRank            int
	}{
		{"192.0.2.%d/24", "first", "first", 1},
		{"198.51.100.%d/24", "second", "second", 1},
		{"fd00:1::%d/64", "IPv6", "first ULA", 1},
		{"fd00:2::%d/64", "IPv6", "second ULA", 1},
		{"2001:db8:1::%d/64", "IPv6", "global", 2},
		{"2001:db8:2::%d/64", "IPv6", "global", 2},
	}

	for seed := range uint64(2000) {
		random := rand.New(rand.NewPCG(seed, 0))
		var all Addresses
		network, reach, rank := map[netip.Addr]string{}, map[netip.Addr]string{}, map[netip.Addr]int{}
		for i := range 1 + random.IntN(8) {
			kind, link := kinds[random.IntN(len(kinds))], fmt.Sprint("eth", random.IntN(2))
			prefix := netip.MustParsePrefix(fmt.Sprintf(kind.format, i+1))
			a := Address{Subnet: Subnet{prefix, link}, Dynamic: random.IntN(3) > 0}
			all = append(all, a)

			network[a.IP()], reach[a.IP()] = link+kind.network, link+kind.reach
			if a.Dynamic {
				rank[a.IP()] = kind.dynamicRank
			}
		}

		from := all[0].IP()
		check := func(name string, got netip.Addr, group map[netip.Addr]string) {
			missed := slices.ContainsFunc(all, func(a Address) bool {
				return group[a.IP()] == group[from] && rank[a.IP()] < rank[got]
			})
			needless := got != from && rank[got] >= rank[from]
			if group[got] != group[from] || missed || needless {
				t.Fatalf("seed %d: %s(%s) = %s, among %v", seed, name, from, got, all)
			}
		}
		check("Lasting", all.Lasting(from), network)
		check("LastingForPeer", all.LastingForPeer(from), reach)
	}
}

// keepalived and kube-vip add their addresses like this, and move them to other machines.
func TestLasting_IgnoresFloatingAddresses(t *testing.T) {
	testenv.PrivateNetwork(t, `ip link add eth0 up type veth peer name other; ip link set other up
		ip address add 192.0.2.1/24 dev eth0 valid_lft 600 preferred_lft 600
		ip address add 192.0.2.8/24 dev eth0
		ip address add 192.0.2.9/32 dev eth0`)

	all, err := Usable()
	if err != nil {
		t.Fatal(err)
	}
	lease := netip.MustParseAddr("192.0.2.1")
	if got := all.Lasting(lease); got != lease {
		t.Errorf("Lasting() = %s, want %s", got, lease)
	}
}
