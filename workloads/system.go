package workloads

import (
	"context"
	"net/netip"
	"os"

	"kineshim/internal/config"
	"kineshim/workloads/fence"
	"kineshim/workloads/identity"
	"kineshim/workloads/kube"
	"kineshim/workloads/watches"
)

// system is what a Manager uses outside its data node. Tests replace it.
type system struct {
	client          func(identity.Identity) (*kube.Client, error)
	powerSwitch     func(config.Fence) fence.Power
	hostname        func() (string, error)
	resetWatches    func(context.Context, netip.AddrPort) (int, error)
	releaseAttempts func([]netip.Addr) (int, error)
}

var realSystem = system{
	client:          identity.Identity.Client,
	powerSwitch:     func(cfg config.Fence) fence.Power { return fence.New(cfg) },
	hostname:        os.Hostname,
	resetWatches:    watches.Reset,
	releaseAttempts: watches.ReleaseAttempts,
}
