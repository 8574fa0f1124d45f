package join

import (
	"net"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"kineshim/testkit/testenv"
)

// insideNetns runs the rest of the test in a network namespace of its own.
const insideNetns = "JOINING_TEST_NETNS"

func TestOwnAddress_UsesDefaultRoute(t *testing.T) {
	if os.Getenv(insideNetns) == "" {
		testenv.RootWith(t, testenv.SysAdmin, testenv.NetAdmin)
		testenv.Program(t, "ip")
		cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$")
		cmd.Env = append(os.Environ(), insideNetns+"=1")
		cmd.SysProcAttr = &syscall.SysProcAttr{Cloneflags: syscall.CLONE_NEWNET}
		if out, err := cmd.CombinedOutput(); err != nil {
			t.Fatalf("%v\n%s", err, out)
		}
		return
	}
	ip := func(args string) {
		if out, err := exec.CommandContext(t.Context(), "ip", strings.Fields(args)...).CombinedOutput(); err != nil {
			t.Fatalf("ip %s: %v, %s", args, err, out)
		}
	}
	if own, err := OwnAddress(); err == nil {
		t.Errorf("without a route: %s", own)
	}
	ip("link add a0 type veth peer name a1")
	ip("link set a1 up")
	ip("link set a0 up")
	ip("address add fd00::10/64 dev a0 nodad")
	ip("-6 route add default via fd00::1")
	if own, err := OwnAddress(); err != nil || own != "fd00::10" {
		t.Errorf("IPv6 only: %q, %v", own, err)
	}
	ip("address add 192.0.2.10/24 dev a0")
	ip("route add default via 192.0.2.1")
	if own, err := OwnAddress(); err != nil || own != "192.0.2.10" {
		t.Errorf("with both: %q, %v", own, err)
	}
}

// Someone who wants to move from k3s's own etcd has to stop it first.
func TestCanListen_MentionsEtcdOnItsPort(t *testing.T) {
	const address = "127.52.0.1:2379"
	if ln, err := net.Listen("tcp", address); err == nil { // otherwise a real one is there
		defer ln.Close()
	}
	if err := CanListen(address); err == nil || !strings.Contains(err.Error(), "docs/start/migrate.md") {
		t.Error(err)
	}
}
