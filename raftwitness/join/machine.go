package join

import (
	"bufio"
	"cmp"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"strings"
	"syscall"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/netio/mdns"
	"kineshim/internal/netio/subnets"

	"golang.org/x/sys/unix"
)

// maxTyped limits the input that may be a token.
const maxTyped = 4096

// nextLineTimeout is how long to wait for the next line of a token that was pasted with line breaks.
const nextLineTimeout = time.Second

// AskToken is ReadToken, and asks for the token at a terminal.
func AskToken(in io.Reader, out io.Writer) (Token, error) {
	if f, ok := in.(*os.File); ok {
		if _, err := unix.IoctlGetTermios(int(f.Fd()), unix.TCGETS); err == nil {
			fmt.Fprint(out, "Token: ")
		}
	}
	return ReadToken(in)
}

// ReadToken reads a token that an operator types, pastes or pipes in. It may have line breaks; what
// follows it is left unread. Tokens don't belong on the command line, which every user of the
// machine can see.
func ReadToken(in io.Reader) (Token, error) {
	type read struct {
		line string
		err  error
	}
	lines, done := make(chan read), make(chan struct{})
	defer close(done)
	go func() { // if no more input arrives, it exits with the process
		r := bufio.NewReader(io.LimitReader(in, maxTyped))
		for {
			line, err := r.ReadString('\n')
			select {
			case lines <- read{line, err}:
			case <-done:
				return
			}
			if err != nil {
				return
			}
		}
	}()
	text, waits := "", (<-chan time.Time)(nil)
	for {
		select {
		case l := <-lines:
			if l.err != nil && !errors.Is(l.err, io.EOF) {
				return Token{}, fmt.Errorf("read the join token: %w", l.err)
			}
			text += l.line
			t, err := ParseToken(text)
			switch {
			case err == nil:
				return t, nil
			case l.err == nil:
				waits = time.After(nextLineTimeout)
				continue
			case strings.TrimSpace(text) == "":
				return t, errors.New("no join token on standard input. Run echo TOKEN | ... " +
					"join, with the token from kineshim init or kineshim token on one line")
			}
			return t, err
		case <-waits:
			return ParseToken(text)
		}
	}
}

// IsToken reports whether the text looks like a token, or a part of one.
func IsToken(text string) bool { return strings.HasPrefix(strings.TrimSpace(text), tokenPrefix) }

// HostName returns the machine's host name and the member name to derive from it, which is its
// first label.
func HostName() (host, name string, err error) {
	if host, err = os.Hostname(); err != nil {
		return "", "", err
	}
	name, _, _ = strings.Cut(strings.ToLower(host), ".")
	if err := config.CheckName(name); err != nil {
		return host, "", fmt.Errorf("this machine's host name cannot be its name in the cluster: %w: set one with --name",
			err)
	}
	return host, name, nil
}

// routeProbes are documentation addresses (RFC 5737, RFC 3849). No packet is sent to them.
var routeProbes = []string{"192.0.2.1:9", "[2001:db8::1]:9"}

// OwnAddress is this machine's address on its default route, for IPv6 if there is none for IPv4. If
// that interface has one that lasts longer, and isn't among the virtual addresses, it is that one.
func OwnAddress(virtual ...netip.Addr) (string, error) {
	local, err := subnets.Usable()
	if err != nil {
		return "", fmt.Errorf("%w: set one with --advertise", err)
	}

	var unrouted error
	for _, to := range routeProbes {
		c, err := (&net.Dialer{Control: preferStableAddress}).Dial("udp", to)
		if err != nil {
			unrouted = cmp.Or(unrouted, err)
			continue
		}
		defer c.Close()
		if ip := c.LocalAddr().(*net.UDPAddr).AddrPort().Addr().Unmap(); !ip.IsLinkLocalUnicast() && !ip.IsLoopback() {
			return local.Without(virtual...).Lasting(ip).String(), nil
		}
	}
	return "", fmt.Errorf("this machine has no default route, so its address is unknown (%w): set it with --advertise",
		unrouted)
}

// lastingSource returns the address at which the peer of a connection can best reach this machine.
func lastingSource(c net.Conn) net.IP {
	source := c.LocalAddr().(*net.TCPAddr).AddrPort().Addr().Unmap()
	local, _ := subnets.Usable() // without the list, the connection's own address remains
	return local.LastingForPeer(source).AsSlice()
}

// preferStableAddress makes IPv6 connections use the machine's permanent address, not a temporary one (RFC
// 4941), which expires after a day. The option is from RFC 5014.
func preferStableAddress(_, _ string, raw syscall.RawConn) error {
	const addressPreferences, preferPublic = 72, 2 // IPV6_ADDR_PREFERENCES, IPV6_PREFER_SRC_PUBLIC
	return raw.Control(func(fd uintptr) {
		_ = syscall.SetsockoptInt(int(fd), syscall.IPPROTO_IPV6, addressPreferences, preferPublic) // an IPv4 socket has none
	})
}

// At joins a host and a port. It refuses a host that has a port already.
func At(host string, port int) (string, error) {
	if err := withoutPort(host); err != nil {
		return "", err
	}
	return net.JoinHostPort(strings.Trim(host, "[]"), strconv.Itoa(port)), nil
}

func withoutPort(host string) error {
	if _, _, err := net.SplitHostPort(host); err == nil {
		return fmt.Errorf("--advertise %s: specify the address only, without a port. "+
			"Other ports belong in the configuration: `members` on a server, `listen` on the witness", host)
	}
	return nil
}

// etcdPort is the client port of etcd, including the one embedded in k3s.
const etcdPort = ":2379"

// CanListen returns an error if this machine can't listen on one of the addresses.
func CanListen(addresses ...string) error {
	for _, a := range addresses {
		if a == "" {
			continue
		}
		ln, err := net.Listen("tcp", a)
		switch {
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			host, _, _ := net.SplitHostPort(a)
			return fmt.Errorf("%s is not an address of this machine: "+
				"set a local address with --advertise or in the configuration", host)
		case errors.Is(err, syscall.EADDRINUSE) && strings.HasSuffix(a, etcdPort):
			return fmt.Errorf("%s is in use on this machine: is it the etcd of a k3s with cluster-init? "+
				"(ss -ltnp) Then see docs/start/migrate.md, in /usr/share/doc/kineshim", a)
		case errors.Is(err, syscall.EADDRINUSE):
			return fmt.Errorf("%s is in use on this machine: "+
				"is kineshim, raftwitness or another program already running? "+
				"(ss -ltnp) You can set another port in the configuration", a)
		case err != nil:
			return fmt.Errorf("%s: %w", a, mdns.Explain(err))
		}
		ln.Close()
	}
	return nil
}
