// Package hostfirewall prints the commands that let a member work behind its machine's ufw or
// firewalld. It never changes a firewall.
package hostfirewall

import (
	"context"
	"fmt"
	"io"
	"net"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// queryTimeout limits all lookups and queries together. firewall-cmd takes seconds on a small board.
const queryTimeout = 20 * time.Second

const manual = "docs/start/requirements.md#firewalls"

// Port is a port as both firewalls write it, such as 2384/tcp.
type Port string

// TCP returns the port of a host:port.
func TCP(address string) Port {
	_, number, _ := net.SplitHostPort(address) // the configuration is valid
	return Port(number + "/tcp")
}

// Needs is what a member's firewall must admit.
type Needs struct {
	// Own has this machine's addresses or names, and the virtual addresses. Servers has those of
	// the other servers, as far as they are known.
	Own, Servers []string
	// Open ports admit any source, because they authenticate their clients, or are meant to be public.
	Open []Port
	// Internal ports admit only the other servers and the local network.
	Internal []Port
	// Trusted are k3s's ranges, which may use all ports.
	Trusted []netip.Prefix
}

// Print prints the commands for each active firewall, and reports whether there is one.
func (n Needs) Print(ctx context.Context, w io.Writer) (active bool) {
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()

	active, err := n.print(ctx, w)
	if err != nil {
		fmt.Fprintf(w, "\nWarning: can't inspect this machine's firewall: %v. If it has one, see %s.\n", err, manual)
	}
	return active
}

func (n Needs) print(ctx context.Context, w io.Writer) (active bool, err error) {
	ufw := ufwEnabled()
	if !ufw && !firewalldInstalled() {
		return false, nil
	}

	at, err := locate(ctx, n)
	if err != nil || at.onLoopback {
		return false, err
	}
	r := newRules(n, at)

	if ufw {
		r.print(w, "ufw", ufwCommands(r))
	}

	zones, err := firewalldZones(ctx, at)
	if len(zones) > 0 {
		r.print(w, "firewalld", firewalldCommands(r, zones))
	}
	return ufw || len(zones) > 0, err
}

// rules are Needs with their sources.
type rules struct {
	open, internal []Port
	// sources may use the internal ports.
	sources []netip.Prefix
	// An overlapping range of k3s isn't trusted, because that would open all ports to other machines.
	trusted, overlapping []netip.Prefix
}

func newRules(n Needs, at location) rules {
	r := rules{open: distinct(n.Open), internal: distinct(n.Internal), sources: at.neighbors()}
	for _, p := range n.Trusted {
		if at.overlaps(p) {
			r.overlapping = append(r.overlapping, p)
		} else {
			r.trusted = append(r.trusted, p)
		}
	}
	return r
}

func (r rules) print(w io.Writer, firewall string, commands []string) {
	fmt.Fprintf(w, "\nThis machine has an active firewall (%s). To admit the cluster's traffic, run here, as root:\n\n"+
		"  %s\n\n", firewall, strings.Join(commands, "\n  "))

	switch {
	case len(r.internal) == 0:
	case len(r.sources) == 0:
		fmt.Fprintf(w, "This machine is in no private subnet. Also open %s, but only to the addresses of the other "+
			"server and the agents: see %s.\n", list(r.internal), manual)
	default:
		fmt.Fprintf(w, "For a server or an agent in another network, repeat the commands that name %s with its address.\n",
			r.sources[0])
	}

	if len(r.trusted) > 0 {
		fmt.Fprintf(w, "If you give k3s other ranges than %s, admit those instead.\n", list(r.trusted))
	}
	for _, p := range r.overlapping {
		fmt.Fprintf(w, "k3s's range %s is omitted, because it overlaps the members' network. "+
			"Admit the range that replaces it: see %s.\n", p, manual)
	}
}

// distinct returns the items in their order, without repetitions.
func distinct[T comparable](items []T) (all []T) {
	for _, item := range items {
		if !slices.Contains(all, item) {
			all = append(all, item)
		}
	}
	return all
}

func list[T any](items []T) string {
	var words []string
	for _, item := range items {
		words = append(words, fmt.Sprint(item))
	}
	return strings.Join(words, ", ")
}
