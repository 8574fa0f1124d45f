package testnet

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"kineshim/testkit/testenv"
)

func newSite(t *testing.T, hosts ...string) *Network {
	t.Helper()
	testenv.Slow(t, "creates network namespaces")
	if err := Supported(); err != nil {
		testenv.Lacks(t, "hosts in network namespaces: %v", err)
	}
	s, err := New(hosts...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := s.Close(); err != nil {
			t.Error(err)
		}
		for _, name := range networks() {
			if name == filepath.Base(s.dir) {
				t.Errorf("%s is left behind", name)
			}
		}
	})
	return s
}

// echo runs an echo server on a host until the test ends.
func echo(t *testing.T, s *Network, host string, port int) {
	t.Helper()
	var l net.Listener
	err := s.In(host, func() (err error) {
		l, err = net.Listen("tcp", fmt.Sprintf("%s:%d", s.Address(host), port))
		return err
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { l.Close() })
	go func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			go func() {
				defer c.Close()
				_, _ = io.Copy(c, c)
			}()
		}
	}()
}

// conn is an open connection that tests can probe.
type conn struct {
	net.Conn
	answers *bufio.Reader
}

func dial(t *testing.T, s *Network, host, to string, port int) (*conn, error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	c, err := s.Dial(ctx, host, fmt.Sprintf("%s:%d", s.Address(to), port))
	if err != nil {
		return nil, err
	}
	t.Cleanup(func() { c.Close() })
	return &conn{c, bufio.NewReader(c)}, nil
}

func (c *conn) works() bool {
	_ = c.SetDeadline(time.Now().Add(300 * time.Millisecond))
	if _, err := fmt.Fprintln(c, "hello"); err != nil {
		return false
	}
	line, err := c.answers.ReadString('\n')
	return err == nil && line == "hello\n"
}

// settleWithin is how long links and neighbor caches may take to notice that a link is up.
const settleWithin = 5 * time.Second

func TestNetwork_CutsAndHealsLinks(t *testing.T) {
	s := newSite(t, "a", "b", "w")
	for _, h := range []string{"a", "b", "w"} {
		echo(t, s, h, 7)
		echo(t, s, h, 8)
	}
	reaches := func(from, to string, port int) bool {
		c, err := dial(t, s, from, to, port)
		return err == nil && c.works()
	}
	expect := func(what string, pairs map[string]bool) {
		t.Helper()
		deadline := time.Now().Add(settleWithin)
		for pair, want := range pairs {
			from, to, _ := strings.Cut(pair, ">")
			got := reaches(from, to, 7)
			for want && !got && time.Now().Before(deadline) { // a link takes a while to come up, like a real cable
				got = reaches(from, to, 7)
			}
			if got != want {
				t.Errorf("%s: %s reaches %s: %v", what, from, to, got)
			}
		}
	}
	must := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	all := map[string]bool{"a>b": true, "b>a": true, "a>w": true, "w>a": true, "b>w": true, "w>b": true}
	expect("at first", all)
	must(s.Cut(Around("a", "a", "b", "w")...))
	expect("a cut off", map[string]bool{"a>b": false, "w>a": false, "b>w": true})
	must(s.HealAll())
	expect("healed", all)
	must(s.Cut(Cut{"a", "b", "tcp dport 7"}))
	expect("a port", map[string]bool{"a>b": false, "b>a": true})
	if !reaches("a", "b", 8) {
		t.Error("another port is cut too")
	}
	must(s.HealAll())
	must(s.SetInterface("a", false))
	expect("a's interface down", map[string]bool{"a>b": false, "b>a": false, "b>w": true})
	must(s.SetInterface("a", true))
	expect("and up", all)
	for _, h := range []string{"a", "b", "w"} {
		must(s.SetPort(h, false))
	}
	expect("switch off", map[string]bool{"a>b": false, "b>w": false, "w>a": false})
	for _, h := range []string{"a", "b", "w"} {
		must(s.SetPort(h, true))
	}
	expect("switch on", all)

	// In one direction only: packets from a to b are lost, those from b arrive.
	var sink net.PacketConn
	must(s.In("b", func() (err error) {
		sink, err = net.ListenPacket("udp", s.Address("b")+":9")
		return err
	}))
	defer sink.Close()
	arrives := func(from string) bool {
		var c net.Conn
		must(s.In(from, func() (err error) {
			c, err = net.Dial("udp", s.Address("b")+":9")
			return err
		}))
		defer c.Close()
		_, _ = c.Write([]byte("x")) // the test checks whether it arrives
		_ = sink.SetReadDeadline(time.Now().Add(200 * time.Millisecond))
		_, _, err := sink.ReadFrom(make([]byte, 1))
		return err == nil
	}
	must(s.Cut(Cut{From: "a", To: "b"}))
	if arrives("a") || !arrives("w") {
		t.Error("the cut is not one-way")
	}

	must(s.Cut(Cut{"a", "b", "numgen random mod 100 < 30"}))
	must(s.Heal(Cut{From: "a", To: "b"}))
	got := 0
	for range lossTries {
		if arrives("a") {
			got++
		}
	}
	if got < lossTries/2 || got > lossTries*9/10 { // 70% of them, plus or minus four standard deviations
		t.Errorf("of %d packets %d arrived, though the loss rate is 3 in 10", lossTries, got)
	}
}

// lossTries is how many packets are sent over a link that loses some of them.
const lossTries = 80

func TestDisk_FillsAndBreaks(t *testing.T) {
	s := newSite(t, "a")
	const size = 64 << 20
	for name, breakIt := range map[string]func(*Disk) error{"ro": (*Disk).ReadOnly, "eio": (*Disk).Break} {
		d, err := s.AddDisk(name, size)
		if err != nil {
			t.Fatal(err)
		}
		write := func(file string) error {
			f, err := os.Create(filepath.Join(d.Path, file))
			if err != nil {
				return err
			}
			defer f.Close()
			if _, err := f.Write(make([]byte, 1<<20)); err != nil {
				return err
			}
			return f.Sync()
		}
		if err := write("before"); err != nil {
			t.Fatal(err)
		}
		if err := d.Fill(100 << 10); err != nil {
			t.Fatal(err)
		}
		if err := write("full"); !errors.Is(err, syscall.ENOSPC) {
			t.Errorf("%s: full: %v", name, err)
		}
		if err := d.Empty(); err != nil {
			t.Fatal(err)
		}
		held, err := os.OpenFile(filepath.Join(d.Path, "before"), os.O_RDWR, 0)
		if err != nil {
			t.Fatal(err)
		}
		if err := breakIt(d); err != nil {
			t.Fatal(err)
		}
		_, err = held.WriteAt([]byte("x"), 0)
		if err = errors.Join(err, held.Sync()); !errors.Is(err, syscall.EROFS) && !errors.Is(err, syscall.EIO) {
			t.Errorf("%s: an open file is writable: %v", name, err)
		}
		held.Close()
		if err := write("broken"); err == nil {
			t.Errorf("%s: a new file is writable", name)
		}
		if err := d.Repair(); err != nil {
			t.Fatal(err)
		}
		if err := write("after"); err != nil {
			t.Errorf("%s: repaired: %v", name, err)
		}
		if _, err := os.Stat(filepath.Join(d.Path, "before")); err != nil {
			t.Errorf("%s: repaired: %v", name, err)
		}
	}
}

// A file system that some other mount namespace still uses doesn't disappear with umount, and a
// broken one stays broken.
func TestDisk_RemountsWhileHeldByAnotherNamespace(t *testing.T) {
	s := newSite(t, "a")
	d, err := s.AddDisk("disk", 64<<20)
	if err != nil {
		t.Fatal(err)
	}
	holder := exec.Command("unshare", "--mount", "--propagation", "private", "sleep", "100")
	if err := holder.Start(); err != nil {
		t.Fatal(err)
	}
	defer func() {
		_ = holder.Process.Kill()
		_ = holder.Wait() // it was killed
	}()
	for end := time.Now().Add(settleWithin); ; time.Sleep(10 * time.Millisecond) {
		own, err1 := os.Readlink("/proc/self/ns/mnt")
		its, err2 := os.Readlink(fmt.Sprintf("/proc/%d/ns/mnt", holder.Process.Pid))
		if err1 == nil && err2 == nil && own != its {
			break
		}
		if time.Now().After(end) {
			t.Fatal("there is no other namespace")
		}
	}
	if err := os.WriteFile(filepath.Join(d.Path, "before"), []byte("x"), 0o600); err != nil {
		t.Fatal(err)
	}
	if out, err := exec.Command("sync", "-f", d.Path).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	if err := errors.Join(d.Break(), d.Remount()); err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(filepath.Join(d.Path, "after"), []byte("x"), 0o600); err != nil {
		t.Error(err)
	}
	if b, err := os.ReadFile(filepath.Join(d.Path, "before")); err != nil || string(b) != "x" {
		t.Errorf("%q, %v", b, err)
	}
}

// childEnv is set in the process that TestNew_SweepsAfterKilledProcess starts and kills.
const childEnv = "KINESHIM_SITE_TEST_CHILD"

func TestNew_SweepsAfterKilledProcess(t *testing.T) {
	if os.Getenv(childEnv) != "" {
		leave(t)
		return
	}
	if err := Supported(); err != nil {
		testenv.Lacks(t, "hosts in network namespaces: %v", err)
	}
	child := exec.Command(os.Args[0], "-test.run=^TestNew_SweepsAfterKilledProcess$")
	child.Env = append(os.Environ(), childEnv+"=1")
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	pid := child.Process.Pid
	lines := bufio.NewScanner(out)
	for lines.Scan() && lines.Text() != "ready" {
		t.Log(lines.Text())
	}
	if _, err := Sweep(); err != nil { // nothing of a live process is removed
		t.Error(err)
	}
	before := Traces(pid)
	if joined := strings.Join(before, "\n"); !strings.Contains(joined, "mount") ||
		!strings.Contains(joined, "process") || !strings.Contains(joined, "network") {
		t.Errorf("the child created only %v", before)
	}
	if err := child.Process.Kill(); err != nil {
		t.Fatal(err)
	}
	_ = child.Wait() // it was killed
	if len(Traces(pid)) == 0 {
		t.Error("the killed process left nothing behind, so nothing is tested")
	}

	var labs sync.WaitGroup
	for range 3 {
		labs.Go(func() {
			next, err := New("a")
			if err == nil {
				err = next.Close()
			}
			if err != nil {
				t.Error(err)
			}
		})
	}
	labs.Wait()
	if left := Traces(pid); len(left) > 0 {
		t.Errorf("the next networks leave %v of a killed process", left)
	}
}

// leave creates a network with a disk and a process that outlives this one, and waits to be killed.
func leave(t *testing.T) {
	s, err := New("a", "b")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := s.AddDisk("disk", 32<<20); err != nil {
		t.Fatal(err)
	}
	if err := s.In("a", func() error { return exec.Command("sleep", "1000").Start() }); err != nil {
		t.Fatal(err)
	}
	fmt.Println("ready")
	time.Sleep(time.Minute)
}

func TestAbandoned_IdentifiesOwnerByName(t *testing.T) {
	me, err := ownerPrefix(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if abandoned(me + "123") {
		t.Error("the network of a live process counts as abandoned")
	}
	if !abandoned(strings.TrimSuffix(me, "-") + "1-123") {
		t.Error("another process with the same PID counts as the owner")
	}
	for _, name := range []string{"", prefix, prefix + "-1", prefix + "-1-2", prefix + "-x-2-3", "other-1-2-3",
		prefix + "-0-2-3"} {
		if abandoned(name) {
			t.Errorf("%q counts as a network", name)
		}
	}
}
