package lab

import (
	"fmt"
	"net/netip"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
)

var lanRows = []Row{
	{"29a", "a filter drops the primary's frames from the VIP", "address_trouble; still armed; no switchover", "A",
		func(t *Trial) {
			epoch := t.Epoch(t.A)
			filter := addressFilter(t.A, t.B, Client)
			t.Do("A may only use its own IPv4 address", func() error { return t.Net.Cut(filter...) })
			for _, via := range []string{t.A, t.B} {
				t.untilStatus(via, "the silence is reported", time.Minute, cluster.Failing(healthcode.AddressTrouble, t.B))
			}
			t.OnlyServes(t.A, longerThanVIPDelays)
			t.Armed()
			t.sameEpoch(epoch)

			t.switchOver() // the printed remedy
			t.Writes(VIP)
			t.vipProblem(t.B, "")
			t.Must(t.Net.Heal(filter...))
		}},
	{"29b", "both servers get a second interface in the LAN", "no conflict; the VIP stays on the first one", "A",
		func(t *Trial) {
			for i, node := range []string{t.A, t.B} {
				defer t.addWiFi(node, byte(201+i))()
			}
			t.OnlyServes(t.A, longerThanVIPDelays)
			t.Armed()

			t.switchOver()
			t.OnlyHasVIPs(t.B)
			t.Writes(VIP)
			for _, node := range []string{t.A, t.B} {
				t.vipProblem(node, "")
				if got := t.state(node).GetVips()[0].GetInterface(); got != testnet.Interface {
					t.Failf("%s has chosen %s, want %s", node, got, testnet.Interface)
				}
			}
		}},
}

// longerThanVIPDelays is time for both servers to probe, and for an unusable address to cause a
// switchover.
const longerThanVIPDelays = 12 * time.Second

// addressFilter returns the cuts of a hypervisor that doesn't let a guest use the virtual IPv4 address.
func addressFilter(guest string, others ...string) (cuts []testnet.Cut) {
	for _, to := range others {
		for _, field := range []string{"arp saddr ip", "ip saddr"} {
			cuts = append(cuts, testnet.Cut{From: guest, To: to, Only: fmt.Sprint(field, " ", VIPs[0])})
		}
	}
	return cuts
}

// addWiFi gives a host a second interface on the switch, with a worse metric.
func (t *Trial) addWiFi(host string, lastByte byte) (remove func()) {
	run := func(script string) error {
		_, err := t.Net.Run(host, script, "ip", "-batch", "-")
		return err
	}

	address := netip.MustParseAddr(t.Net.Address(host)).As4()
	address[3] = lastByte
	t.Do(host+" joins the Wi-Fi", func() error {
		if err := t.Net.AddInterface(host, "wlan0"); err != nil {
			return err
		}
		return run(fmt.Sprintf("address add %s/24 dev wlan0 metric 600\n", netip.AddrFrom4(address)))
	})

	return func() { t.Must(run("link del wlan0\n")) }
}
