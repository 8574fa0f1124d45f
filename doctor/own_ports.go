package doctor

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"

	"kineshim/doctor/finding"
	"kineshim/doctor/probe"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const bindCheck = "own ports"

// portNumber returns 0 for an invalid address, which the configuration's validation refuses anyway.
func portNumber(address string) int {
	_, p, _ := net.SplitHostPort(address)
	n, _ := strconv.Atoi(p)
	return n
}

// listeners returns all ports that this node opens.
func (n *node) listeners() []config.Listener {
	var all []config.Listener
	for _, p := range n.self.ports() {
		all = append(all, config.Listener{Key: "members." + n.self.name + "." + p.key, Address: p.address})
	}
	return append(all, n.cfg.Listeners()...)
}

// checkOwnPorts checks whether kineshim holds its ports, or could open them.
func (n *node) checkOwnPorts(ports probe.Ports) health.Report {
	f := finding.Group{Check: bindCheck}
	all := n.listeners()
	if n.running {
		return n.checkHeldPorts(ports, all)
	}
	holders := sync.OnceValue(ports.Holders)
	free := 0
	for _, l := range all {
		err := ports.TryListen(l.Address, l.Virtual)
		switch {
		case err == nil:
			free++
		case errors.Is(err, syscall.EADDRINUSE):
			evaluatePortInUse(&f, l, holders()[portNumber(l.Address)], "kineshim is not running")
		case errors.Is(err, syscall.EADDRNOTAVAIL):
			f.Fail(healthcode.ListenAddressAbsent,
				"fix it, or assign the address to this machine: ip -brief address\n"+config.AddressChangeRemedy,
				"%s: this machine has no address %s", l.Key, l.Address)
		case errors.Is(err, syscall.EACCES):
			f.Unsure("run it as root: sudo shimctl doctor", "%s: can't check whether %s is free: %v", l.Key, l.Address, err)
		default:
			f.Fail(healthcode.PortUnavailable, "fix it, or find the cause: dmesg",
				"%s: %s: %v", l.Key, l.Address, innermost(err))
		}
	}
	if free > 0 {
		f.OK("%d of the %d ports that kineshim will open on this machine are free", free, len(all))
	}
	return f.All
}

// checkHeldPorts finds ports that a running kineshim waits for, since it starts without those that
// the datastore doesn't need. Its process is the one that holds the Raft port.
func (n *node) checkHeldPorts(ports probe.Ports, all []config.Listener) health.Report {
	f := finding.Group{Check: bindCheck}
	byPort := ports.Holders()
	own := byPort[portNumber(n.self.raft)]
	if len(own) == 0 {
		f.Skip("kineshim is running; only root can see which program is using its %d ports", len(all))
		return f.All
	}
	for _, l := range all {
		holders := byPort[portNumber(l.Address)]
		foreign := len(holders) > 0 && !slices.ContainsFunc(holders, func(h string) bool { return slices.Contains(own, h) })
		if foreign && errors.Is(ports.TryListen(l.Address, l.Virtual), syscall.EADDRINUSE) {
			evaluatePortInUse(&f, l, holders, "kineshim is running without that port")
		}
	}
	if len(f.All) == 0 {
		f.OK("kineshim is running, and no other program is using any of its %d ports", len(all))
	}
	return f.All
}

func evaluatePortInUse(f *finding.Group, l config.Listener, holders []string, consequence string) {
	port := portNumber(l.Address)
	who := cmp.Or(strings.Join(holders, " or "), "another program")
	do := fmt.Sprintf("stop it, or set %s to another port; ss -ltnp 'sport = :%d'", l.Key, port)
	if l.Key == "client_listen" {
		do = fmt.Sprintf("is it etcd or another datastore? Disable it (systemctl disable --now etcd), "+
			"or set client_listen; ss -ltnp 'sport = :%d'", port)
	}
	f.Fail(healthcode.PortUnavailable, do, "%s: %s is already listening on %s, and %s", l.Key, who, l.Address, consequence)
}
