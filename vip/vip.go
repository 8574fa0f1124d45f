// Package vip keeps virtual addresses on the machine while its node serves, and removes them when
// it doesn't.
//
// An address is put on an interface for leaseFor only, and renewed while the node has the role. So
// the kernel itself removes it from a node whose process was killed or is frozen. Connections that
// the node opens never use it as their source, and it is announced to the neighbors. If a host
// other than the two data nodes has the address, that is reported, and the address is left to it.
//
// The caller provides the role; see Role. Nothing here makes a node primary or keeps it from
// serving, and nothing waits for this package.
package vip

import (
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"time"
)

const (
	// leaseFor is how long the kernel keeps an address that is not renewed. The kernel counts in
	// whole seconds and checks IPv4 addresses once a second (net/ipv4/devinet.c, check_lifetime).
	// So an address disappears 2 to 3.3 s after its last renewal. The documentation promises 4 s.
	leaseFor = 2 * time.Second
	// renewEvery allows four renewals to fail, or the process to get no CPU for 1.6 s, before the
	// address is lost by accident.
	renewEvery = 400 * time.Millisecond
	// leaseEarly is how much too early the kernel may remove an IPv4 address: a quarter of a
	// second, and some time for its timers.
	leaseEarly = 300 * time.Millisecond
	// stayFor is how long an address stays at most on a node that has lost the role, for the other
	// one to claim it. That takes some tenths of a second, and more on a busy machine.
	stayFor = 1900 * time.Millisecond
	// prolongFor is how long the address is renewed during that time. So the kernel has removed it
	// 4 s after the role was lost, as promised.
	prolongFor = 600 * time.Millisecond
	// leaveTo is how long a new primary leaves the address to the old one at least, if that is alive.
	// In this time the old one reports whether it is draining; released versions never do.
	leaveTo = 250 * time.Millisecond
	// drainFor limits draining, on both nodes. It leaves the new primary time to claim the address
	// before the old one removes it.
	drainFor = stayFor - 200*time.Millisecond
	// passOn is the time for an API server and the balancer to pass on the datastore's last response.
	passOn = 250 * time.Millisecond
	// checkEvery is how often the role is checked when no change is signaled.
	checkEvery = 50 * time.Millisecond
)

// Role decides whether this node may hold the addresses.
type Role interface {
	// Holds reports whether it may at this moment, and in which epoch. It is called very often,
	// from several goroutines, and must not block.
	Holds() (epoch uint64, yes bool)
	// Changed gets a value when that may have changed. One goroutine receives from it.
	Changed() <-chan struct{}
}

// VIP is one virtual address as configured.
type VIP struct {
	// Address has the configured prefix length, which is passed to hooks. On the interface it is a
	// host address.
	Address netip.Prefix
	// Interface gets the address; "": one whose subnet contains it.
	Interface string
	// Hook is a command with arguments that runs when the role comes and goes; nil: none.
	Hook []string
	// HookOnly: the hook moves the address, and this package doesn't.
	HookOnly bool
	// HookTimeout limits one run of the hook; 0: DefaultHookTimeout.
	HookTimeout time.Duration
}

// Config is what a Runner needs. All fields are required, except where the meaning of nil is given.
type Config struct {
	VIPs []VIP
	// Node and Cluster are names that are passed to hooks.
	Node, Cluster string
	Role          Role
	// MemberAddresses returns this member's own addresses, which decide between interfaces in one
	// subnet. It must not block. Nil: none are known.
	MemberAddresses func() []netip.Addr
	// PeerMACs are the other data node's hardware addresses that may answer for a VIP, as far as
	// known. Nil: none are known.
	PeerMACs func(netip.Addr) []string
	// InTouch reports whether the other data node answers. If it does, connections to an address
	// continue after this node has lost the role, until the other node takes the address: requests
	// that wait for the new primary are answered through this node. It must not block. Nil: it
	// never answers.
	InTouch func() bool
	// PeerHolds reports whether the other data node has the address, by its last message. Nil: it
	// never does.
	PeerHolds func(netip.Addr) bool
	// PeerAnswers reports whether it also has a carrier and no hook, so that it should answer probes.
	// Nil: false.
	PeerAnswers func(netip.Addr) bool
	// PeerDrains reports the other data node's Status.Draining, by its last message. Nil: false.
	PeerDrains func(netip.Addr) bool
	// LastBacklog returns when this node last worked on requests that had to wait for a primary. It
	// must not block. Nil: never.
	LastBacklog func() time.Time
	// DrainChanged is called when Status.Draining has changed, unless it is nil. It must not block.
	DrainChanged func()
	// PeerConnections returns the clients' connections to the addresses on the other data node, by
	// its last message. Nil: none are known.
	PeerConnections func() []Connection
	// Connections are those to the addresses, which are reset before an address leaves. Nil: none
	// are known.
	Connections *Connections
	Host        Host
	Log         *slog.Logger
}

// Status is the state of one VIP on this node.
type Status struct {
	Address netip.Prefix
	// Interface and MAC are where the address is, or would be; "" if unknown.
	Interface, MAC string
	// MACs are all hardware addresses with which this machine may answer for it.
	MACs []string
	// Held: this process has the address on the interface, and has renewed it in time.
	Held bool
	// Draining: this node has lost the role, and asks the other one not to take the address yet.
	Draining bool
	// HookOnly: the node never has the address itself.
	HookOnly bool
	// Hook is the result of the hook's last event: "", "acquire: running", "acquire: done",
	// "release: ...".
	Hook string
	// HookFailing: the hook's last attempt failed. HookMoved: its last event is an acquire, and has
	// succeeded.
	HookFailing, HookMoved bool
	// Problem is why the address isn't held, or that another host claims it, and what to do; "" if
	// all is well.
	Problem string
	// Unusable: because of Problem, clients can't reach the address here, or couldn't after a
	// takeover.
	Unusable bool
	// Unanswered: Problem is that the other data node holds the address, but doesn't answer for it.
	Unanswered bool
	// UnpluggedLink is the interface's name if Problem is that it has no carrier.
	UnpluggedLink string
	// ForeignMAC is the hardware address of a host that claims the address and is neither data
	// node; "": none does.
	ForeignMAC string
	// Counts since this process started: foreign hosts found, takeovers of the address, failures of
	// the hook.
	Conflicts, Takeovers, HookFailures uint64
}

// validate reports configurations with which New can't work.
func (c *Config) validate() error {
	var errs []error
	for _, need := range []struct {
		missing bool
		what    string
	}{{c.Role == nil, "role"}, {c.Host == nil, "host"}, {c.Log == nil, "log"}} {
		if need.missing {
			errs = append(errs, fmt.Errorf("vip: no %s", need.what))
		}
	}
	seen := map[netip.Addr]bool{}
	for _, v := range c.VIPs {
		if !v.Address.IsValid() {
			errs = append(errs, errors.New("vip: no address"))
		}
		if seen[v.Address.Addr()] {
			errs = append(errs, fmt.Errorf("%s is configured twice", v.Address.Addr()))
		}
		seen[v.Address.Addr()] = true
		if v.HookOnly && len(v.Hook) == 0 {
			errs = append(errs, fmt.Errorf("%s: hook_only without a hook", v.Address.Addr()))
		}
	}
	return errors.Join(errs...)
}
