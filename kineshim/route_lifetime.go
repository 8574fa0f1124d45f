package kineshim

import (
	"context"
	"sync"
	"time"
)

// routeGrace is how long forwarded reads and streams go on after their route has ended without a
// successor. A primary that hands over answers what it has begun. Any failover that needs an
// election takes far longer.
const routeGrace = 500 * time.Millisecond

// routeLifetime lasts as long as a primary can answer what is forwarded to it.
type routeLifetime struct {
	route Route
	ctx   context.Context
}

// serves reports whether calls on the route can share this lifetime.
func (l *routeLifetime) serves(r Route) bool {
	return l != nil && l.ctx.Err() == nil && (l.route.Done == r.Done || samePrimary(l.route, r))
}

// samePrimary reports whether two routes certainly lead to the same primary.
func samePrimary(a, b Route) bool {
	return !a.Local && !b.Local && a.Target != "" && a.Target == b.Target && a.Epoch != 0 && a.Epoch == b.Epoch
}

// withRoute returns a context that also ends with the route's lifetime, with errRouteEnded as its
// cause.
//
// change is the visit of a call that changes something, and nil for all others. Such a call stays
// open after the route's lifetime, while it waits for a later primary. Ending it sooner would only
// leave its outcome in doubt, and a primary that has merely stalled will answer it. The visit is in
// use until cancel has returned.
func (e *Endpoint) withRoute(
	ctx context.Context, route Route, change *visit,
) (context.Context, context.CancelCauseFunc) {
	ctx, cancel := context.WithCancelCause(ctx)
	if route.Done == nil {
		return ctx, cancel
	}
	var visiting sync.Mutex // guards change
	unhook := context.AfterFunc(e.routeLifetime(route), func() {
		visiting.Lock()
		defer visiting.Unlock()
		settled := outcomeSettled(nil, route.Epoch)
		if change != nil && ctx.Err() == nil && !settled(e.destination(e.opt.Router.Route())) {
			_ = e.waitingRoom.wait(ctx, change, settled) // however the wait ends, the call does
		}
		cancel(errRouteEnded)
	})
	return ctx, func(cause error) {
		cancel(cause)
		visiting.Lock()
		defer visiting.Unlock()
		unhook()
	}
}

// routeLifetime returns a context, shared by many calls, that ends when the route leads elsewhere,
// when no route leads anywhere for longer than routeGrace, or with the endpoint.
func (e *Endpoint) routeLifetime(route Route) context.Context {
	if l := e.lastRoute.Load(); l.serves(route) {
		return l.ctx
	}
	ctx, cancel := context.WithCancel(e.life)
	if !e.spawn(func() {
		defer cancel()
		for same := true; same; {
			select {
			case <-route.Done:
				route, same = e.successor(route)
			case <-ctx.Done():
				return
			}
		}
	}) {
		cancel()
	}
	e.lastRoute.Store(&routeLifetime{route: route, ctx: ctx})
	return ctx
}

// successor waits for the route that follows one that has ended, and reports whether it leads to
// the same primary.
func (e *Endpoint) successor(ended Route) (next Route, same bool) {
	grace := time.NewTimer(routeGrace)
	defer grace.Stop()
	for {
		next = e.opt.Router.Route()
		if next.Local || next.Target != "" && next.Done != ended.Done {
			return next, samePrimary(ended, next)
		}
		changed := next.Done
		var again <-chan time.Time
		if changed == ended.Done { // it has no successor yet
			changed, again = nil, time.After(pollEvery)
		}
		select {
		case <-changed:
		case <-again:
		case <-grace.C:
			return next, false
		case <-e.closing:
			return next, false
		}
	}
}
