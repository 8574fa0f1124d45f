// Package testnet creates the network and disks of a lab's hosts: network namespaces on a switch,
// links that can be cut, and small file systems that can be filled and broken. It doesn't touch the
// machine's own network, and leaves nothing behind: Sweep removes what a killed lab has left.
//
// It needs root's capabilities, and the commands in tools; Supported reports what is missing.
package testnet

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/vishvananda/netns"
)

const (
	// Switch is the host that connects the others.
	Switch = "sw"
	// Interface is the name of each host's network interface.
	Interface = "eth0"
)

// Network is a switch with hosts on it, and a directory for their files. It is safe for concurrent
// use.
type Network struct {
	// Uplink is nil until MoveOffSite.
	Uplink *Uplink

	dir   string
	hosts []string
	first netip.Addr // of the first host
	disks map[string]*Disk

	mu               sync.Mutex // guards the fields below
	cuts             []Cut
	offSiteUnplugged bool
}

var tools = []string{"ip", "nft", "mount", "umount", "losetup", "mkfs.ext4", "e2fsck"}

// Supported returns why a network can't be created here; nil if it can.
func Supported() error {
	for _, tool := range tools {
		if _, err := exec.LookPath(tool); err != nil {
			return fmt.Errorf("the lab needs %s (Debian: iproute2 nftables mount e2fsprogs)", tool)
		}
	}
	probe, err := New()
	if err != nil {
		return fmt.Errorf("the lab needs root, and network namespaces and mounts: %w", err)
	}
	return probe.Close()
}

// New creates a network, after removing those of killed processes. The hosts get their addresses in
// the given order. Close removes it.
func New(hosts ...string) (*Network, error) { return NewAt(netip.MustParseAddr("10.77.0.1"), hosts...) }

// NewAt is New with the given address for the first host.
func NewAt(first netip.Addr, hosts ...string) (*Network, error) {
	if _, err := Sweep(); err != nil {
		return nil, err
	}
	owner, err := ownerPrefix(os.Getpid())
	if err != nil {
		return nil, err
	}
	dir, err := os.MkdirTemp("/tmp", owner)
	if err != nil {
		return nil, err
	}
	s := &Network{dir: dir, hosts: hosts, first: first, disks: map[string]*Disk{}}
	if err := errors.Join(os.Chmod(dir, 0o755), s.build()); err != nil {
		// PostgreSQL's OS user must be able to traverse it
		return nil, fmt.Errorf("new test network: %w", errors.Join(err, s.Close()))
	}
	return s, nil
}

// build creates the namespaces and the links. It creates the links' ends where they belong, so that
// none is ever on the machine's own network.
func (s *Network) build() error {
	sw := s.namespace(Switch)
	steps := []string{
		// Unmounts below the directory must propagate to mount namespaces that others create
		// meanwhile, as ip netns exec does for each command. Otherwise, a file system that is still
		// mounted elsewhere would survive its umount.
		"mount --bind " + s.dir + " " + s.dir,
		"mount --make-shared " + s.dir,
		"ip netns add " + sw,
		"ip -n " + sw + " link add br0 type bridge stp_state 0 forward_delay 0",
		"ip -n " + sw + " link set br0 up",
	}
	for _, h := range s.hosts {
		ns := s.namespace(h)
		steps = append(append(steps, s.plug(h)...),
			"ip -n "+sw+" link set dev "+h+" up",
			"ip -n "+ns+" addr add "+s.Address(h)+"/24 dev "+Interface,
			"ip -n "+ns+" addr add "+s.Address6(h)+"/64 dev "+Interface+" nodad",
			"ip -n "+ns+" link set dev "+Interface+" up",
		)
	}
	return perform(steps)
}

// plug returns the steps that create a host's namespace and link. Both ends of the link stay down.
func (s *Network) plug(host string) []string {
	ns, sw := s.namespace(host), s.namespace(Switch)
	mac := fmt.Sprintf("02:77:00:00:00:%02x", slices.Index(s.hosts, host)+1)
	return []string{
		"ip netns add " + ns,
		"ip -n " + ns + " link set lo up",
		"ip link add " + Interface + " address " + mac + " netns " + ns + " type veth peer name " + host + " netns " + sw,
		"ip -n " + sw + " link set dev " + host + " master br0",
	}
}

// AddInterface connects a host to the switch a second time, without an address. Cuts don't apply to
// that link.
func (s *Network) AddInterface(host, name string) error {
	ns, sw, port := s.namespace(host), s.namespace(Switch), host+"-"+name
	return perform([]string{
		"ip link add " + name + " netns " + ns + " type veth peer name " + port + " netns " + sw,
		"ip -n " + sw + " link set dev " + port + " master br0 up",
		"ip -n " + ns + " link set " + name + " up",
	})
}

// Reset gives a host the network of a machine that has just been switched on: the same MAC address,
// but no addresses, rules or sockets. Its port on the switch is down.
func (s *Network) Reset(host string) error {
	unplug := []string{"ip -n " + s.namespace(Switch) + " link del " + host, "ip netns del " + s.namespace(host)}
	return perform(append(unplug, s.plug(host)...))
}

func perform(steps []string) error {
	for _, step := range steps {
		if _, err := command(strings.Fields(step)...); err != nil {
			return err
		}
	}
	return nil
}

// Dir returns the network's directory. Its path is short enough for sockets.
func (s *Network) Dir() string { return s.dir }

func (s *Network) namespace(host string) string { return filepath.Base(s.dir) + "-" + host }

// Address returns the host's IPv4 address, which nothing outside this network uses.
func (s *Network) Address(host string) string {
	if s.isOffSite(host) {
		return RemoteAddress
	}

	a := s.first.As4()
	a[3] += byte(slices.Index(s.hosts, host))
	return netip.AddrFrom4(a).String()
}

// Address6 returns its IPv6 address.
func (s *Network) Address6(host string) string {
	return fmt.Sprintf("fd77::%d", slices.Index(s.hosts, host)+1)
}

// Enter moves the calling thread into the host's network. The goroutine must be locked to the
// thread, and must either exit with it or leave the network again.
func (s *Network) Enter(host string) error {
	ns, err := netns.GetFromName(s.namespace(host))
	if err == nil {
		err = errors.Join(netns.Set(ns), ns.Close())
	}
	if err != nil {
		return fmt.Errorf("enter the network of %s: %w", host, err)
	}
	return nil
}

// In runs f on a thread in the host's network. The sockets that f opens and the commands that it
// starts belong there. f must not leave that to other goroutines.
func (s *Network) In(host string, f func() error) error {
	done := make(chan error, 1)
	go func() {
		runtime.LockOSThread()
		own, err := netns.Get()
		if err == nil {
			defer own.Close()
			err = s.Enter(host)
		}
		if err == nil {
			err = f()
		}
		if netns.Set(own) == nil { // otherwise the thread exits with this goroutine
			runtime.UnlockOSThread()
		}
		done <- err
	}()
	return <-done
}

// dialWithin is the timeout for one connection attempt on a host, whose network may be cut.
const dialWithin = 2 * time.Second

// Dial opens a TCP connection from the host. The address must be an IP address with a port, because
// the host can't look names up.
func (s *Network) Dial(ctx context.Context, host, address string) (conn net.Conn, err error) {
	err = s.In(host, func() (err error) {
		conn, err = (&net.Dialer{Timeout: dialWithin}).DialContext(ctx, "tcp", address)
		return err
	})
	return conn, err
}

// Run runs a command on the host to completion.
func (s *Network) Run(host, input, name string, args ...string) (out string, err error) {
	err = s.In(host, func() (err error) {
		cmd := exec.Command(name, args...)
		cmd.Stdin = strings.NewReader(input)
		out, err = output(cmd)
		return err
	})
	return out, err
}

// Close kills the hosts' remaining processes, unmounts the disks, and removes the namespaces and
// the directory.
func (s *Network) Close() error {
	err := remove(filepath.Base(s.dir))
	if s.Uplink != nil {
		err = errors.Join(err, s.Uplink.close())
	}
	return err
}

// command runs a program on this machine.
func command(args ...string) (string, error) { return output(exec.Command(args[0], args[1:]...)) }

// output runs a command to completion. The error contains its output, in English.
func output(cmd *exec.Cmd) (string, error) {
	cmd.Env = append(os.Environ(), "LC_ALL=C")
	out, err := cmd.CombinedOutput()
	if err != nil {
		err = fmt.Errorf("%s: %w: %s", strings.Join(cmd.Args, " "), err, strings.TrimSpace(string(out)))
	}
	return string(out), err
}
