package watches

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os/exec"
	"runtime"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"kineshim/testkit/testenv"
)

// machine is a thread in a network namespace of its own.
type machine struct {
	t    *testing.T
	tid  int
	work chan func()
}

func newMachine(t *testing.T) *machine {
	testenv.Root(t)
	m, started := &machine{t: t, work: make(chan func())}, make(chan error)
	go func() {
		runtime.LockOSThread() // so the thread ends with this goroutine
		m.tid = unix.Gettid()
		started <- unix.Unshare(unix.CLONE_NEWNET)
		for f := range m.work {
			f()
		}
	}()
	t.Cleanup(func() { close(m.work) })
	if err := <-started; err != nil {
		testenv.Lacks(t, "network namespaces: %v", err)
	}
	return m
}

func (m *machine) do(f func() error) error {
	result := make(chan error)
	m.work <- func() { result <- f() }
	return <-result
}

func (m *machine) must(f func() error) {
	m.t.Helper()
	if err := m.do(f); err != nil {
		m.t.Fatal(err)
	}
}

func (m *machine) run(format string, args ...any) {
	m.t.Helper()
	m.must(func() error {
		script := fmt.Sprintf(format, args...)
		if out, err := exec.Command("sh", "-ec", script).CombinedOutput(); err != nil {
			return fmt.Errorf("%s: %w: %s", script, err, out)
		}
		return nil
	})
}

// serve keeps connections open until their clients close them.
func (m *machine) serve(port string) {
	m.must(func() error {
		ln, err := net.Listen("tcp", ":"+port)
		if err != nil {
			return err
		}
		m.t.Cleanup(func() { ln.Close() })
		go func() {
			for c, err := ln.Accept(); err == nil; c, err = ln.Accept() {
				go func() { _, _ = io.Copy(c, c); c.Close() }()
			}
		}()
		return nil
	})
}

func (m *machine) dial(host, port string) (c net.Conn) {
	m.t.Helper()
	m.must(func() (err error) {
		c, err = (&net.Dialer{Timeout: 20 * time.Second, KeepAlive: -1}).Dial("tcp", net.JoinHostPort(host, port))
		return err
	})
	m.t.Cleanup(func() { c.Close() })
	if err := echo(c); err != nil {
		m.t.Fatal(err)
	}
	return c
}

func echo(c net.Conn) error {
	_, err := c.Write([]byte{1})
	return errors.Join(err, receive(c))
}

func receive(c net.Conn) error {
	_ = c.SetReadDeadline(time.Now().Add(20 * time.Second)) // Read reports a closed connection
	_, err := c.Read(make([]byte, 1))
	return err
}

// rules are those of kube-proxy, flannel and k3s's network policy controller, in short.
const rules = `nft -f - <<END
flush ruleset
table FAMILY k3s {
	chain services {
		FAMILY daddr SERVICE.1 tcp dport 443 dnat to %[1]s
		FAMILY daddr SERVICE.2 tcp dport 80 dnat to %[2]s
	}
	chain prerouting { type nat hook prerouting priority -100; jump services; }
	chain output { type nat hook output priority -100; jump services; }
	chain postrouting { type nat hook postrouting priority 100; oifname lan masquerade; }
	chain forward { type filter hook forward priority 0; ct state invalid drop; }
	chain netpol { type filter hook output priority 0; oifname cni0 meta l4proto tcp ct state invalid drop; }
}
END`

func TestReset_EndsOnlyConnectionsTiedToTheServer(t *testing.T) { inEachFamily(t, testReset) }

func TestReleaseAttempts_LetsRetriesReachAnotherPod(t *testing.T) {
	inEachFamily(t, testReleaseAttempts)
}

// inEachFamily gives the test a function that fills in addresses.
func inEachFamily(t *testing.T, test func(*testing.T, func(string) string)) {
	testenv.Slow(t, "creates network namespaces")
	testenv.RootWith(t, testenv.SysAdmin, testenv.NetAdmin)
	testenv.Program(t, "ip")
	testenv.Program(t, "nft")
	for family, addresses := range map[string]*strings.Replacer{
		"ip": strings.NewReplacer("FAMILY", "ip", "POD.", "10.42.0.", "SERVICE.", "10.43.0.", "LAN.", "10.77.0.",
			"/N", "/24"),
		"ip6": strings.NewReplacer("FAMILY", "ip6", "POD.", "fd42::", "SERVICE.", "fd43::", "LAN.", "fd77::",
			"/N", "/64 nodad"),
	} {
		t.Run(family, func(t *testing.T) { test(t, addresses.Replace) })
	}
}

// newNetwork returns a host with a pod, and another machine on its LAN.
func newNetwork(t *testing.T, a func(string) string) (host, pod, other *machine) {
	host, pod, other = newMachine(t), newMachine(t), newMachine(t)
	host.run(a(`echo 1 >/proc/sys/net/ipv4/ip_forward; echo 1 >/proc/sys/net/ipv6/conf/all/forwarding
		ip link set lo up; ip link add cni0 up type bridge; ip address add POD.1/N dev cni0
		ip link add veth up master cni0 type veth peer name eth0 netns %d
		ip link add lan up type veth peer name eth0 netns %d
		ip address add LAN.1/N dev lan; ip route add default via LAN.2`), pod.tid, other.tid)
	pod.run("%s", a(`ip link set lo up; ip link set eth0 up; ip address add POD.2/N dev eth0
		ip route add default via POD.1`))
	other.run("%s", a("ip link set lo up; ip link set eth0 up; ip address add LAN.2/N dev eth0"))
	return host, pod, other
}

func testReset(t *testing.T, a func(string) string) {
	host, pod, other := newNetwork(t, a)
	host.serve("6443")
	other.serve("6443")
	other.serve("8080")
	route := func(apiServer string) {
		host.run(a(rules), net.JoinHostPort(a(apiServer), "6443"), net.JoinHostPort(a("LAN.2"), "8080"))
	}
	route("LAN.1")
	bystanders := map[string]net.Conn{
		"a watch on the survivor": pod.dial(a("SERVICE.1"), "443"), "another Service": pod.dial(a("SERVICE.2"), "80"),
		"a direct connection": pod.dial(a("LAN.2"), "6443"),
	}
	route("LAN.2")
	tied := map[string]net.Conn{"a pod": pod.dial(a("SERVICE.1"), "443"), "the host": host.dial(a("SERVICE.1"), "443")}

	other.run("nft 'table inet dead { chain input { type filter hook input priority 0; tcp dport 1-65535 drop; }; }'")
	server, count := netip.AddrPortFrom(netip.MustParseAddr(a("LAN.2")), 6443), 0
	reset := func() (err error) {
		count, err = Reset(context.Background(), server)
		return err
	}
	if err := host.do(reset); !errors.Is(err, ErrStillInService) {
		t.Fatalf("while the Service has the dead server: %v", err)
	}
	route("LAN.1")
	testenv.Eventually(t, "the reset", func() error { return host.do(reset) })
	for name, c := range tied {
		if err := receive(c); !errors.Is(err, syscall.ECONNRESET) {
			t.Errorf("the watch of %s: %v, after %d resets", name, err, count)
		}
	}
	if host.must(reset); count != 0 {
		t.Errorf("%d connections were reset twice", count)
	}
	other.run("nft flush ruleset")
	for name, c := range bystanders {
		if err := echo(c); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

func testReleaseAttempts(t *testing.T, a func(string) string) {
	host, pod, other := newNetwork(t, a)
	host.serve("8080")
	other.serve("8080")
	route := func(backend string) {
		host.run(a(rules), net.JoinHostPort(a("LAN.1"), "6443"), net.JoinHostPort(a(backend), "8080"))
	}
	fromSamePort := func() error {
		dialer := net.Dialer{Timeout: 500 * time.Millisecond, LocalAddr: &net.TCPAddr{Port: 20000}}
		c, err := dialer.Dial("tcp", net.JoinHostPort(a("SERVICE.2"), "80"))
		if err != nil {
			return err
		}
		return c.Close()
	}
	release := func(backend string, want int) {
		t.Helper()
		host.must(func() error {
			n, err := ReleaseAttempts([]netip.Addr{netip.MustParseAddr(a(backend))})
			if n != want {
				t.Errorf("ReleaseAttempts(%s) = %d; want %d", backend, n, want)
			}
			return err
		})
	}

	route("LAN.2")
	established := pod.dial(a("SERVICE.2"), "80")
	other.run("nft 'table inet dead { chain input { type filter hook input priority 0; tcp dport 8080 drop; }; }'")
	if pod.do(fromSamePort) == nil {
		t.Fatal("the dead pod has answered")
	}

	route("LAN.1")
	if pod.do(fromSamePort) == nil {
		t.Fatal("the port isn't tied to the dead pod")
	}

	release("LAN.3", 0)
	release("LAN.2", 1)
	testenv.Eventually(t, "a connection from the same port", func() error { return pod.do(fromSamePort) })

	other.run("nft flush ruleset")
	if err := echo(established); err != nil {
		t.Errorf("an established connection: %v", err)
	}
}
