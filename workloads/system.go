package workloads

import (
	"context"
	"errors"
	"io/fs"
	"net/netip"
	"os"
	"strings"

	"kineshim/internal/config"
	"kineshim/workloads/fence"
	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
	"kineshim/workloads/watches"
)

// system is what a Manager uses outside its data node. Tests replace it.
type system struct {
	client       func(identity.Identity) (*kube.Client, error)
	powerSwitch  func(config.Fence) fence.Power
	hostname     func() (string, error)
	bootID       func() (string, error)
	resetWatches func(context.Context, netip.AddrPort) (int, error)
}

var realSystem = system{
	client:       identity.Identity.Client,
	powerSwitch:  func(cfg config.Fence) fence.Power { return fence.New(cfg) },
	hostname:     os.Hostname,
	bootID:       readBootID,
	resetWatches: watches.Reset,
}

// readBootID returns what the kubelet reports as the boot ID; "" if a sandbox hides it.
func readBootID() (string, error) {
	id, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if errors.Is(err, fs.ErrNotExist) {
		return "", nil
	}
	return strings.TrimSpace(string(id)), err
}
