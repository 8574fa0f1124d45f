package probe

import (
	"errors"
	"fmt"
	"net"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/prometheus/procfs"
)

func TestHolders_FindsProcess(t *testing.T) {
	ln, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer ln.Close()
	at, port := ln.Addr().String(), ln.Addr().(*net.TCPAddr).Port
	if err := (LocalPorts{}).TryListen(at, false); !errors.Is(err, syscall.EADDRINUSE) {
		t.Errorf("taken: %v", err)
	}
	comm, err := os.ReadFile("/proc/self/comm")
	if err != nil {
		t.Fatal(err)
	}
	if got, want := strings.Join((LocalPorts{}).Holders()[port], ","),
		fmt.Sprintf("%s[%d]", strings.TrimSpace(string(comm)), os.Getpid()); got != want {
		t.Errorf("the holder is %q, want %q", got, want)
	}
	ln.Close()
	if err := (LocalPorts{}).TryListen(at, false); err != nil {
		t.Errorf("free: %v", err)
	}
	if got := (LocalPorts{}).Holders()[port]; got != nil {
		t.Errorf("%q holds an unused port", got)
	}
	if err := (LocalPorts{}).TryListen("192.0.2.254:1", false); !errors.Is(err, syscall.EADDRNOTAVAIL) {
		t.Errorf("another machine's: %v", err)
	}
	if err := (LocalPorts{}).TryListen("192.0.2.254:45999", true); err != nil {
		t.Errorf("another machine's, that may come: %v", err)
	}
}

func TestHolders_OnlyListeners(t *testing.T) {
	const established = 0x01
	got := listeningPorts(procfs.NetTCP{
		{LocalPort: 2379, St: established, Inode: 11},
		{LocalPort: 2379, St: listenState, Inode: 22},
	})
	if len(got) != 1 || got["socket:[22]"] != 2379 {
		t.Errorf("%v, want only the listener", got)
	}
}
