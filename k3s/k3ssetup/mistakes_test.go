package k3ssetup

import (
	"math/rand/v2"
	"net/netip"
	"strings"
	"testing"

	"kineshim/internal/netio/subnets"
	"kineshim/k3s/k3sconfig"
	"kineshim/testkit/k3stest"
)

func TestOverlaps_RandomNetworksAndTheirRemedy(t *testing.T) {
	root := t.TempDir()
	for seed := range uint64(300) {
		random := rand.New(rand.NewPCG(seed, 0))
		second, bits := 38+random.IntN(18), 8+random.IntN(20)
		own := netip.AddrFrom4([4]byte{10, byte(second), byte(1 + random.IntN(255)), 1})
		n := network{used: []netip.Addr{own}, local: []subnets.Subnet{
			{Prefix: netip.PrefixFrom(own, bits), Interface: "eth0"},
			{Prefix: netip.MustParsePrefix("10.42.0.1/24"), Interface: "cni0"}, // k3s's own is no overlap
		}}
		check := func(file string) []Mistake {
			k3stest.WriteFiles(t, root, map[string]string{k3sconfig.DefaultFile: file})
			k := inspect(t, root)
			return n.overlaps(k, Ranges(k, nil))
		}

		want, freeBits := 0, max(0, 16-bits)
		for _, ofRange := range []int{42, 43} {
			if second>>freeBits == ofRange>>freeBits {
				want++
			}
		}
		got := check("")
		if len(got) != want {
			t.Fatalf("seed %d: %s/%d has %v, want %d overlaps", seed, own, bits, got, want)
		}

		file, certain := "", false
		for _, m := range got {
			_, line, _ := strings.Cut(m.Remedy, "such as ")
			file += line + "\n"
			certain = certain || !m.MayWork
		}
		if inRange := second == 42 || second == 43; certain != inRange {
			t.Errorf("seed %d: %s/%d is certain to fail: %v, want %v", seed, own, bits, certain, inRange)
		}
		if left := check(file); left != nil {
			t.Errorf("seed %d: after the remedy %q: %v", seed, file, left)
		}
	}
}
