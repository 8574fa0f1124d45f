package probe

import (
	"context"
	"fmt"
	"net"
	"net/netip"
	"slices"

	"github.com/prometheus/procfs"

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
const listenState = 0x0A

// Holders finds the listeners in /proc/net/tcp, and then their processes, for which it needs root.
func (LocalPorts) Holders() map[int][]string {
	proc, err := procfs.NewDefaultFS()
	if err != nil {
		return nil
	}
	//lint:ignore SA1019 its replacement, sock_diag, needs a kernel module that small systems may lack
	ipv4, _ := proc.NetTCP()
	//lint:ignore SA1019 as above
	ipv6, _ := proc.NetTCP6() // IPv6 may be disabled
	ports := listeningPorts(slices.Concat(ipv4, ipv6))

	all := map[int][]string{}
	processes, _ := proc.AllProcs()
	for _, process := range processes {
		name, err := process.Comm()
		if err != nil { // it has exited
			continue
		}
		who := fmt.Sprintf("%s[%d]", name, process.PID)

		files, _ := process.FileDescriptorTargets() // it may belong to another user
		for _, file := range files {
			if port, listens := ports[file]; listens && !slices.Contains(all[port], who) {
				all[port] = append(all[port], who)
			}
			delete(ports, file) // its children may have it too
		}
	}
	return all
}

// listeningPorts returns the listeners' ports, by their names in /proc/PID/fd.
func listeningPorts(sockets procfs.NetTCP) map[string]int {
	ports := map[string]int{}
	for _, socket := range sockets {
		if socket.St == listenState {
			ports[fmt.Sprintf("socket:[%d]", socket.Inode)] = int(socket.LocalPort)
		}
	}
	return ports
}
