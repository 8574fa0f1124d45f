package kineshim

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"time"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/forward"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/waitqueue"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/metadata"
	"google.golang.org/grpc/status"
)

// etcdServices is the prefix of the methods that are gated and forwarded. Health, reflection and
// the peer's own services are neither.
const etcdServices = "/etcdserverpb."

// interceptUnary returns the interceptor that serves every unary call to etcd's services. It
// bypasses gRPC's handler, because a handler couldn't return a forwarded response undecoded.
//
// The path of a client's call, for example a Txn:
//
//	interceptUnary          gRPC has decoded the request
//	dispatcher.serveClient  retries while there is no primary
//	dispatcher.try          asks the router who serves: the local engine, the replica or the primary
//	localServer.serve       enters the gate
//	engine.Invoke           authorizes the caller and calls Engine.Txn
//	localServer.checkGate   releases the response if the gate is still open; a read waits for a heartbeat
func (e *Endpoint) interceptUnary(from origin) grpc.UnaryServerInterceptor {
	return func(ctx context.Context, req any, info *grpc.UnaryServerInfo, handler grpc.UnaryHandler) (any, error) {
		switch {
		case isConcurrency(info.FullMethod):
			return e.serveConcurrency(from.context(ctx), req, info.FullMethod, handler)
		case !strings.HasPrefix(info.FullMethod, etcdServices):
			return handler(ctx, req)
		}
		ctx = from.context(ctx)
		c := e.dispatcher.newCall(req, info.FullMethod)
		ctx, reservation := e.budget.Reserve(ctx, from.terms(ctx, false))
		if from == fromPeer {
			response, err := e.dispatcher.servePeer(ctx, &c)
			return c.admit(ctx, reservation, response, err)
		}
		response, err := e.dispatcher.serveClient(ctx, &c)
		response, err = c.admit(ctx, reservation, response, err)
		if e.opt.Answered != nil {
			e.opt.Answered(c.method, status.Code(err), time.Since(c.ticket.Arrived))
		}
		return response, err
	}
}

// dispatcher decides where each call and stream is served: by the local engine, the replica or the
// primary. It retries them while there is no primary.
type dispatcher struct {
	node   string
	router Router
	life   context.Context // the endpoint's

	local     localServer
	replica   replicaServer
	forwarder forward.Forwarder
	queue     waitqueue.Queue

	unknownOutcomes atomic.Uint64
}

// serveClient serves a client's call. If no node can serve it now, or the outcome of an attempt is
// unknown, it waits and retries for as long as that can help.
func (d *dispatcher) serveClient(ctx context.Context, c *call) (any, error) {
	if d.queue.BeginFollowUp(&c.ticket) {
		defer d.queue.EndFollowUp()
	}
	if c.kind == traceable {
		c.attempt = d.newAttempt()
	}
	response, err := d.try(ctx, c)
	if engine.NotDone(err) || engine.IsInDoubt(err) {
		response, err = d.retry(ctx, c, err)
	}
	d.queue.Leave(&c.ticket)
	c.passMetadataBack(ctx)
	return response, err
}

// try makes one attempt at a call over the current route.
func (d *dispatcher) try(ctx context.Context, c *call) (any, error) {
	route := d.router.Route()
	replicaOK := c.replicaOK && d.replica.data != nil
	switch {
	case route.Local:
		response, err := d.local.serve(ctx, c)
		if replicaOK && c.serializable && engine.NotDone(err) {
			return d.readFromReplica(ctx, c, route)
		}
		return response, err
	case replicaOK && (c.serializable || route.Target != ""):
		return d.readFromReplica(ctx, c, route)
	case route.Target != "":
		return d.forward(ctx, c, route)
	}
	return nil, engine.Unavailable(forward.NoRoute(route))
}

// servePeer serves a call forwarded by the other node, or rejects it immediately: the client waits
// on that node.
func (d *dispatcher) servePeer(ctx context.Context, c *call) (any, error) {
	// SetTrailer only fails if the call has finished, and then the trailer isn't read.
	_ = grpc.SetTrailer(ctx, metadata.Pairs(caller.AnsweredKey, d.node))
	var err error
	if c.epoch, c.attempt, err = caller.TargetOf(ctx); err != nil {
		return nil, err
	}
	c.peerTerm = caller.TermOf(ctx)
	if !d.router.Route().Local {
		err = engine.Unavailable(errNotPrimary.Error())
	}
	var response any
	if err == nil {
		response, err = d.local.serve(ctx, c)
	}
	d.queue.Leave(&c.ticket)
	if engine.NotDone(err) {
		_ = grpc.SetTrailer(ctx, metadata.Pairs(caller.NotDoneKey, d.node))
	}
	return response, err
}

// readAsNode runs a read like a client's, but with the node's own permissions.
func (d *dispatcher) readAsNode(ctx context.Context, method string, req any) (any, error) {
	c := d.newCall(req, method)
	return d.serveClient(caller.AsOperator(ctx), &c)
}

// forward sends a call to the primary. The response stays undecoded unless this node must edit it.
func (d *dispatcher) forward(ctx context.Context, c *call, route Route) (any, error) {
	c.session, c.ranIn = nil, route.Epoch
	var write *waitqueue.Ticket
	if c.kind != readOnly {
		write = &c.ticket
	}
	membudget.CancelOn(ctx, route.Done)
	var reply forward.Reply
	err := membudget.Relay(ctx, func() (err error) {
		reply, err = d.forwarder.Call(ctx, route, c.method, c.req, c.attempt, write)
		return err
	})
	c.header, c.trailer = reply.Header, reply.Trailer
	if err != nil {
		return nil, err
	}
	if c.method == engine.StatusMethod {
		return d.replica.ownStatus(ctx, reply.Frame)
	}
	if r, ok := c.req.(*etcdserverpb.CompactionRequest); ok {
		if err := d.replica.awaitCompaction(ctx, r.Revision); err != nil {
			return nil, err
		}
	}
	return reply.Frame, nil
}

// readFromReplica serves a read on a node that isn't the primary. A serializable read uses the
// replica as it is. A linearizable one waits until the replica has everything that was durable on
// the primary when the read arrived. Reads that the replica can't serve are forwarded.
func (d *dispatcher) readFromReplica(ctx context.Context, c *call, route Route) (any, error) {
	var atLeast readPoint
	if !c.serializable {
		at, err := d.replica.readIndexer.revision(ctx)
		if status.Code(err) == codes.Unimplemented {
			return d.forward(ctx, c, route) // the primary's engine has no Revision
		}
		if err != nil {
			return nil, err
		}
		if d.replica.lacksCompaction(at.compacted) {
			return d.forward(ctx, c, route)
		}
		atLeast = at
	}
	c.header, c.trailer = nil, nil
	response, err := d.replica.readPermitted(ctx, c.req, atLeast)
	switch {
	case errors.Is(err, engine.ErrNotInReplica) && c.own:
		return nil, engine.Unavailable(err.Error())
	case errors.Is(err, engine.ErrNotInReplica) && route.Target != "":
		return d.forward(ctx, c, route)
	case errors.Is(err, engine.ErrNotInReplica):
		return nil, engine.Unavailable(forward.NoRoute(route) + ", and " + err.Error())
	case err != nil:
		return nil, callError(ctx, err, false)
	}
	d.replica.header.fill(response)
	return response, nil
}
