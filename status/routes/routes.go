// Package routes checks that a member's route to another one doesn't depend on the third. If it did, that
// machine's failure would leave no majority. The witness links it too.
package routes

import (
	"context"
	"errors"
	"maps"
	"net/netip"
	"slices"
	"sync/atomic"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/timers"
)

// checkEvery also limits the time for resolving names.
const checkEvery = 15 * time.Second

// Watcher checks the routes of one member. Its zero value has no results.
type Watcher struct {
	last atomic.Pointer[[]health.Condition]
}

// Resolve returns the IP address in a host:port.
type Resolve func(ctx context.Context, address string) (netip.Addr, error)

// Conditions returns the last results. It doesn't block.
func (w *Watcher) Conditions() []health.Condition {
	if last := w.last.Load(); last != nil {
		return *last
	}
	return nil
}

// Run checks until ctx is canceled. others returns the other members' addresses, by name.
func (w *Watcher) Run(ctx context.Context, self string, others func() map[string]string, resolve Resolve) {
	for {
		w.last.Store(new(check(self, resolveAll(ctx, others(), resolve))))
		if !timers.Sleep(ctx, timers.Align(checkEvery)) {
			return
		}
	}
}

// resolveAll leaves out a member without an IP address, to which no route is in use.
func resolveAll(ctx context.Context, addresses map[string]string, resolve Resolve) map[string]netip.Addr {
	ctx, cancel := context.WithTimeout(ctx, checkEvery)
	defer cancel()
	all := map[string]netip.Addr{}
	for name, address := range addresses {
		if ip, err := resolve(ctx, address); err == nil {
			all[name] = ip
		}
	}
	return all
}

func check(self string, others map[string]netip.Addr) []health.Condition {
	const memberCode, tunnelCode = healthcode.RouteThroughMember, healthcode.RouteThroughTunnel
	var throughMember observed.RoutesThroughMember
	var throughTunnel observed.RoutesThroughTunnel

	names := slices.Sorted(maps.Keys(others))
	for _, name := range names {
		r, err := lookUp(others[name])
		third := slices.IndexFunc(names, func(n string) bool {
			return others[n] == r.gateway && r.gateway != others[name]
		})
		switch {
		case isForbidden(err):
			return []health.Condition{health.NotSupported(memberCode, self), health.NotSupported(tunnelCode, self)}
		case errors.Is(err, errNoRoute):
		case err != nil:
			return []health.Condition{health.Unsure(memberCode, self, observed.CheckError{Err: err.Error()})}
		case third >= 0:
			route := observed.IndirectRoute{To: name, Address: others[name].String(), Through: names[third]}
			throughMember.Routes = append(throughMember.Routes, route)
		case r.tunnel || r.detour:
			throughTunnel.Routes = append(throughTunnel.Routes, observed.IndirectRoute{To: name, Through: r.device})
		}
	}
	return []health.Condition{
		health.FailIf(len(throughMember.Routes) > 0, memberCode, self, throughMember),
		health.FailIf(len(throughTunnel.Routes) > 0, tunnelCode, self, throughTunnel),
	}
}
