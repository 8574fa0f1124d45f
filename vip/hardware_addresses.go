package vip

import (
	"slices"
	"time"
)

// maxMACs limits a report to the other data node. Some pod networks add an interface for each pod.
const maxMACs = 32

// hardwareAddresses returns those with which this machine may answer for a virtual address. By
// default, Linux answers for all its IPv4 addresses on each interface, even on one without an address.
func hardwareAddresses(all []Interface) (macs []string) {
	var configured, bare []Interface
	for _, i := range all {
		switch {
		case i.Loopback || i.BridgePort || len(i.MAC) != len(zeroMAC):
		case slices.ContainsFunc(i.Addresses, func(a HostAddress) bool { return a.Addr().IsGlobalUnicast() }):
			configured = append(configured, i)
		default:
			bare = append(bare, i)
		}
	}

	for _, i := range slices.Concat(configured, bare) {
		if mac := i.MAC.String(); len(macs) < maxMACs && !slices.Contains(macs, mac) {
			macs = append(macs, mac)
		}
	}
	return macs
}

// interfaces lists the machine's interfaces, and notes their hardware addresses.
func (k *keeper) interfaces(now time.Time) ([]Interface, error) {
	all, err := k.host.Interfaces()
	if err == nil {
		k.ownMACs, k.ownMACsAt = hardwareAddresses(all), now
	}
	return all, err
}

// isOwnMAC reports whether one of this machine's interfaces has the hardware address.
func (k *keeper) isOwnMAC(now time.Time, mac string) bool {
	if !slices.Contains(k.ownMACs, mac) && now.Sub(k.ownMACsAt) >= seekEvery {
		_, _ = k.interfaces(now) // if that fails, the last list counts
	}
	return slices.Contains(k.ownMACs, mac)
}
