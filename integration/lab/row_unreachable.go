package lab

import (
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"kineshim/integration/harness/cluster"
	"kineshim/integration/lab/testnet"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/netio/dialfailure"
	"kineshim/proto"
)

// unreachableRows have network faults that look like a power cut.
var unreachableRows = []Row{
	{"95a", "remote W; the uplink drops packets above 1,280 bytes; A loses power; later B's kineshim is killed",
		"armed; B takes over, and then A; the WAL keeps full segments", "A", remote(uplinkDropsLargePackets)},
	{"95b", "remote W's firewall limits connections, and W restarts; then other reasons to be unreachable",
		"the status has the evidence of each", "A", remote(showsEvidence)},
	{"95c", "another device has the address of A, B or W", "doctor names its MAC address", aOrB, takesAddresses},
}

// smallestMTU is the minimum of IPv6.
const smallestMTU = 1280

func uplinkDropsLargePackets(t *Trial) {
	uplink := t.Net.Uplink
	t.Do("the uplink drops large packets", func() error { return uplink.DropAbove(smallestMTU) })
	t.relinksAfter("the router gets a new public address", uplink.ChangeAddress)

	t.losesPrimary()
	t.PowerOn(t.A)
	t.armedWith(t.B)
	t.whoServes()
	if size := t.walSegmentSize(); size <= smallestMTU {
		t.Failf("the WAL is sent in segments of %d bytes, want the LAN's full size", size)
	}
	if out := t.doctor(t.A, "ports"); !strings.Contains(out, "ok: "+t.W+" is reachable") {
		t.Failf("doctor doesn't reach W: %s", out)
	}
	t.failsOver("kill", time.Second, failoverAtMost)

	// If no member has sent a large packet, a loss in only one direction is harmless too.
	if dropped := t.count(uplink.TooLarge); dropped > 0 {
		t.Fatalf("the members have sent %d large packets over the uplink, want none", dropped)
	}
	t.Must(uplink.SendBothWays(smallestMTU + 1))
	t.untilTrue("the uplink drops a large packet in each direction", serveWithin, func() bool {
		return t.count(uplink.TooLarge) == 2
	})
}

var segmentSize = regexp.MustCompile(`\bmss:(\d+)`)

// walSegmentSize returns the smallest segment size of the connections to A's replication port.
func (t *Trial) walSegmentSize() int {
	out, err := t.Net.Run(t.A, "", "ss", "-tni", "state", "established",
		"sport", fmt.Sprint(t.Ports(t.A).Postgres), "dst", t.Net.Address(t.B))
	t.Must(err)

	var sizes []int
	for _, match := range segmentSize.FindAllStringSubmatch(out, -1) {
		size, err := strconv.Atoi(match[1])
		t.Must(err)
		sizes = append(sizes, size)
	}
	if len(sizes) == 0 {
		t.Fatalf("B has no replication connection: %s", out)
	}
	t.Logf("the WAL's segments have %v bytes", sizes)
	return slices.Min(sizes)
}

func showsEvidence(t *Trial) {
	uplink := t.Net.Uplink
	bothSay := func(kind dialfailure.Kind, words ...string) {
		for _, via := range []string{t.A, t.B} {
			t.reports(via, unreachable(t.W, kind, words...))
		}
	}

	t.Do("W's firewall limits connections", func() error { return uplink.LimitConnections(t.Ports(t.W).Raft) })
	t.Fault("kill-node", t.W)
	t.Run(severalLeases)
	t.Heal("kill-node", t.W)
	t.OnlyServes(t.A, relinkWithin)
	if !t.Running(t.W) {
		t.Fatalf("W isn't running, so the firewall isn't tested")
	}
	bothSay(dialfailure.Refused, "refused", "without a rate limit")
	for end := time.Now().Add(severalLeases); time.Now().Before(end); t.Run(sampleEvery) {
		if why := unreachable(t.W, dialfailure.Refused)(t.status(t.A)); why != "" {
			t.Fatalf("the evidence changes, although the fault doesn't: %s", why)
		}
	}
	t.Do("an operator removes the limit", uplink.RemoveLimit)
	t.armedWith(t.A)

	t.Fault("freeze-node", t.W)
	bothSay(dialfailure.HandshakeTimeout, "handshake timed out", "is hung")
	t.Heal("freeze-node", t.W)
	t.armedWith(t.A)

	t.Do("the uplink is lost", uplink.BlockAll)
	bothSay(dialfailure.NoAnswer, "no answer", "uplink")
	t.Do("the uplink returns", uplink.Unblock)
	t.armedWith(t.A)

	for fault, kind := range map[string]dialfailure.Kind{
		"kill": dialfailure.Refused, "freeze-node": dialfailure.HandshakeTimeout, "unplug": dialfailure.NoAnswer,
	} {
		t.Fault(fault, t.B)
		t.reports(t.A, unreachable(t.B, kind, "Likely causes"))
		t.Heal(fault, t.B)
		t.armedWith(t.A)
	}
}

// unreachable requires that a member is unreachable in the given way, and that its condition has
// the words.
func unreachable(member string, kind dialfailure.Kind, words ...string) cluster.Check {
	return func(s *proto.StatusResponse) string {
		if got := s.Member(member).GetDialFailure(); got != string(kind) {
			return fmt.Sprintf("the last connection to %s failed with %q, want %q", member, got, kind)
		}
		c := cluster.Condition(s, healthcode.MemberUnreachable, member)
		return lacks(strings.Join(slices.Concat(c.Details, c.Remedy), "\n"), words)
	}
}

func takesAddresses(t *Trial) {
	ip := func(host string, args ...string) string {
		out, err := t.Net.Run(host, "", "ip", args...)
		t.Must(err)
		return out
	}
	quiet := func() {
		for _, via := range cluster.DataNodes {
			if out := t.doctor(via, "addresses"); strings.Count(out, "ok: ") != len(cluster.Nodes) {
				t.Failf("without a conflict, doctor on %s says: %s", via, out)
			}
		}
	}
	mac := strings.Fields(ip(foreign, "-brief", "link", "show", testnet.Interface))[2]

	defer t.addWiFi(t.W, 203)()
	quiet()

	for _, member := range []string{t.W, t.B, t.A} {
		address := t.Net.Address(member)
		t.Logf("DO another device takes the address of %s", member)
		ip(foreign, "address", "add", address+"/32", "dev", testnet.Interface)

		want := fmt.Sprintf("fail: another device has %s, the address of %s: %s\n", address, member, mac)
		for _, via := range cluster.DataNodes {
			if out := t.doctor(via, "addresses"); !strings.Contains(out, want) || strings.Count(out, "fail: ") != 1 {
				t.Failf("doctor on %s says %q, want only %q", via, out, want)
			}
		}

		t.Logf("DO an operator gives the device another address")
		ip(foreign, "address", "del", address+"/32", "dev", testnet.Interface)
		for _, host := range append([]string{Client}, cluster.Nodes...) {
			ip(host, "neigh", "flush", "to", address)
		}
		t.Armed()
	}
	quiet()
}

// doctor returns the findings of one of doctor's checks on a server, one on each line.
func (t *Trial) doctor(node, check string) (lines string) {
	// Its exit code depends on the other checks too.
	out, _ := t.Net.Run(node, "", t.options.Binaries.Shimctl,
		"doctor", "--config", filepath.Join(t.Dir(), node+".yaml"), "-o", "json")

	var report struct {
		Findings []struct{ Check, Level, Found string }
	}
	if err := json.NewDecoder(strings.NewReader(out)).Decode(&report); err != nil {
		t.Fatalf("doctor on %s: %v: %s", node, err, out)
	}

	for _, f := range report.Findings {
		if f.Check == check {
			t.Logf("doctor on %s: %s: %s", node, f.Level, f.Found)
			lines += f.Level + ": " + f.Found + "\n"
		}
	}
	return lines
}
