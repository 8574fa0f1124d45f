package doctor

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/doctor/doctortest"
	"kineshim/doctor/probe"
	"kineshim/testkit/testenv"
)

// insideNetns reruns the test in its own network namespace.
const insideNetns = "DOCTOR_TEST_NETNS"

func TestMTU_ReportsDroppedLargePackets(t *testing.T) {
	if os.Getenv(insideNetns) == "" {
		testenv.RootWith(t, testenv.SysAdmin, testenv.NetAdmin)
		testenv.Program(t, "ip")
		testenv.Program(t, "nft")
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), insideNetns+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	run := func(program string, args ...string) {
		if out, err := exec.CommandContext(t.Context(), program, args...).CombinedOutput(); err != nil {
			t.Fatalf("%s: %v, %s", program, err, out)
		}
	}
	run("ip", "link", "set", "lo", "up", "gso_max_segs", "1") // so that nft sees single packets
	n, _, _ := enrolledNode(t, 365*24*time.Hour)
	b, w := n.member(t, "b"), n.member(t, "w")
	b.raft = voter(t, authorityOf(t, n), otherIdentity(n, "b"), 365*24*time.Hour)
	w.raft = voter(t, authorityOf(t, n), otherIdentity(n, "w"), 365*24*time.Hour)
	b.peer = "" // it remains a server, with one port besides Raft's
	b.postgres = b.raft
	n.others = []member{b, w}

	expect := func(ofServer, ofWitness string) {
		t.Helper()
		found := n.checkPorts(n.reachAll(t.Context(), probe.LocalNetwork{}))
		doctortest.Expect(t, found, ofServer, "ok (PostgreSQL)", ofWitness)
	}
	dropAbove := func(bytes string) {
		run("nft", "add table inet m; add chain inet m o { type filter hook output priority 0; }; "+
			"add rule inet m o meta length > "+bytes+" drop")
	}

	const dropped = "FAIL small packets arrive, but large ones are dropped // ping -M do"
	expect("ok b is reachable at", "ok w is reachable at")
	dropAbove("1280")
	expect(dropped, "ok w is reachable at") // only the WAL needs more
	dropAbove("1000")
	expect(dropped, dropped)
}

func TestMTU_IPv6Headers(t *testing.T) {
	for address, want := range map[string]string{"192.0.2.1:2384": "add 28", "[fd00::1]:2384": "add 48"} {
		if got := mtuAdvice(address); !strings.Contains(got, want) {
			t.Errorf("%s: %s", address, got)
		}
	}
}
