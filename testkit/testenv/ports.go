package testenv

import (
	"cmp"
	"errors"
	"fmt"
	"math/rand/v2"
	"net"
	"sync"
	"testing"
)

const (
	lowestPort = 10_000
	// EndOfPorts is below Linux's ephemeral ports, so that no outgoing connection can take a node's
	// port while the node is down.
	EndOfPorts = 32_000
)

// reserved has a socket in Linux's abstract namespace for each port that this process has chosen.
// It keeps the port from other clusters while a node is down, and is released when the process
// exits.
var reserved struct {
	sync.Mutex
	sockets []net.Listener
}

// Port returns a port on loopback that nothing listens on, and that no other test will choose.
func Port(t testing.TB) int {
	t.Helper()
	port, err := ReservePort(0)
	if err != nil {
		t.Fatal(err)
	}
	return port
}

// Address is Port as host:port.
func Address(t testing.TB) string {
	t.Helper()
	return fmt.Sprintf("127.0.0.1:%d", Port(t))
}

// ReservePort returns a free port on loopback, and keeps it for this process: the wanted one if
// that is free. 0 means any port.
func ReservePort(wanted int) (port int, err error) {
	for range 100 {
		port = cmp.Or(wanted, lowestPort+rand.IntN(EndOfPorts-lowestPort))
		if err = Reserve(port); err == nil {
			return port, nil
		}
		wanted = 0
	}
	return 0, fmt.Errorf("find a free port: %w", err)
}

// Reserve keeps a port for this process. It fails if the port is taken.
func Reserve(port int) error {
	socket, err := net.Listen("unix", fmt.Sprintf("@kineshim-cluster-port-%d", port))
	if err != nil {
		return err
	}
	l, err := net.Listen("tcp", fmt.Sprintf("127.0.0.1:%d", port))
	if err != nil {
		return errors.Join(err, socket.Close())
	}
	reserved.Lock()
	defer reserved.Unlock()
	reserved.sockets = append(reserved.sockets, socket)
	return l.Close()
}
