package doctor

import (
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"
	"time"

	"kineshim/cmd/shimctl/doctor/doctortest"
	"kineshim/cmd/shimctl/doctor/probe"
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
	run("ip", "link", "set", "lo", "up")
	n, _, _ := enrolledNode(t, 365*24*time.Hour)
	w := n.member(t, "w")
	w.raft = voter(t, authorityOf(t, n), otherIdentity(n, "w"), 365*24*time.Hour)
	n.only(w)
	doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(), probe.LocalNetwork{})), "ok w is reachable at")
	port := w.raft[strings.LastIndexByte(w.raft, ':')+1:]
	run("nft", "add table inet m; add chain inet m o { type filter hook output priority 0; }; "+
		"add rule inet m o meta length > 1400 tcp dport "+port+" drop; add rule inet m o meta length > 1400 tcp sport "+
		port+" drop")
	doctortest.Expect(t, n.checkPorts(n.reachAll(t.Context(), probe.LocalNetwork{})),
		"FAIL small packets arrive, but large ones are dropped // ping -M do")
}

func TestMTU_IPv6Headers(t *testing.T) {
	for address, want := range map[string]string{"192.0.2.1:2384": "add 28", "[fd00::1]:2384": "add 48"} {
		if got := mtuAdvice(address); !strings.Contains(got, want) {
			t.Errorf("%s: %s", address, got)
		}
	}
}
