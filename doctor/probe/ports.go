package probe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"kineshim/vip"
)

// Ports checks this machine's ports.
type Ports interface {
	// TryListen opens the port and closes it again. anywhere allows an address that this machine
	// doesn't have.
	TryListen(address string, anywhere bool) error
	// Holders returns the programs that listen on each port, at any address, such as "etcd[123]", as
	// far as they are known. That is slow, because it looks at every open file of the machine.
	Holders() map[int][]string
}

// LocalPorts are this machine's ports.
type LocalPorts struct{}

// TryListen opens the port in the same way as kineshim. It is open for some microseconds, and
// accepts no connections.
func (LocalPorts) TryListen(address string, anywhere bool) error {
	var ln net.Listener
	var err error
	if at, perr := netip.ParseAddrPort(address); anywhere && perr == nil {
		ln, err = vip.Listen(context.Background(), at)
	} else {
		ln, err = net.Listen("tcp", address)
	}
	if err != nil {
		return err
	}
	return ln.Close()
}

// listenState is TCP_LISTEN in /proc/net/tcp.
const listenState = "0A"

// Holders finds the listeners in /proc/net/tcp, and then their processes, for which it needs root.
func (LocalPorts) Holders() map[int][]string {
	ports := map[string]int{}
	for _, path := range []string{"/proc/net/tcp", "/proc/net/tcp6"} {
		if table, err := os.ReadFile(path); err == nil { // IPv6 may be disabled
			addListeners(ports, string(table))
		}
	}
	all := map[int][]string{}
	links, _ := filepath.Glob("/proc/[0-9]*/fd/*") // the pattern is valid
	for _, link := range links {
		socket, err := os.Readlink(link)
		port, listens := ports[socket]
		if err != nil || !listens {
			continue
		}
		dir := filepath.Dir(filepath.Dir(link))
		name, err := os.ReadFile(filepath.Join(dir, "comm"))
		if err != nil { // it has exited
			continue
		}
		delete(ports, socket) // its children may have it too
		who := fmt.Sprintf("%s[%s]", strings.TrimSpace(string(name)), filepath.Base(dir))
		if !slices.Contains(all[port], who) {
			all[port] = append(all[port], who)
		}
	}
	return all
}

// addListeners adds the listeners' ports from a kernel table (proc_net_tcp.txt), by their names in /proc/PID/fd.
func addListeners(ports map[string]int, table string) {
	for line := range strings.Lines(table) {
		f := strings.Fields(line)
		if len(f) <= 9 || f[3] != listenState {
			continue
		}
		_, hex, _ := strings.Cut(f[1], ":")
		if port, err := strconv.ParseUint(hex, 16, 16); err == nil {
			ports["socket:["+f[9]+"]"] = int(port)
		}
	}
}
