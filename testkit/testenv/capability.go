package testenv

import (
	"os"
	"strconv"
	"strings"
	"testing"
)

// Capability is a Linux capability that root may lack in a container.
type Capability struct {
	name string
	bit  uint
}

// The numbers are from linux/capability.h.
var (
	NetAdmin = Capability{"CAP_NET_ADMIN", 12}
	SysAdmin = Capability{"CAP_SYS_ADMIN", 21}
	SysNice  = Capability{"CAP_SYS_NICE", 23}
)

// RootWith calls Lacks unless the test runs as root with these capabilities.
func RootWith(t testing.TB, capabilities ...Capability) {
	t.Helper()
	Root(t)
	status, err := os.ReadFile("/proc/self/status")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(status), "CapEff:\t")
	hex, _, _ := strings.Cut(rest, "\n")
	effective, err := strconv.ParseUint(hex, 16, 64)
	if err != nil {
		t.Fatalf("parse CapEff in /proc/self/status: %v", err)
	}
	for _, c := range capabilities {
		if effective>>c.bit&1 == 0 {
			Lacks(t, "root with %s", c.name)
		}
	}
}
