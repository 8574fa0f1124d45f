package kineshim

import (
	"context"

	"kineshim/kineshim/caller"
	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/waitqueue"
	"kineshim/kineshim/wire"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/metadata"
)

// kind says what to do when the outcome of a call is unknown.
type kind uint8

const (
	// unrepeatable: return the error to the client.
	unrepeatable kind = iota
	// readOnly: retry, since it changes nothing. Such a call is canceled with its client; all others
	// run to completion.
	readOnly
	// traceable: look the attempt up in the database once it can no longer take effect.
	traceable
	// retrySafe: retry. Whatever an earlier attempt created expires on its own.
	retrySafe
)

// kinds lists the methods that aren't unrepeatable.
var kinds = map[string]kind{
	engine.RangeMethod:                    readOnly,
	"/etcdserverpb.KV/Put":                traceable,
	"/etcdserverpb.KV/DeleteRange":        traceable,
	"/etcdserverpb.KV/Txn":                traceable, // readOnly if it has no writes
	"/etcdserverpb.Lease/LeaseTimeToLive": readOnly,
	"/etcdserverpb.Lease/LeaseLeases":     readOnly,
	"/etcdserverpb.Cluster/MemberList":    readOnly,
	engine.StatusMethod:                   readOnly,
	"/etcdserverpb.Maintenance/Hash":      readOnly,
	"/etcdserverpb.Maintenance/HashKV":    readOnly,
	"/etcdserverpb.Auth/Authenticate":     readOnly,
	"/etcdserverpb.Auth/AuthStatus":       readOnly,
	"/etcdserverpb.Auth/UserGet":          readOnly,
	"/etcdserverpb.Auth/UserList":         readOnly,
	"/etcdserverpb.Auth/RoleGet":          readOnly,
	"/etcdserverpb.Auth/RoleList":         readOnly,
}

// call is a client's unary call, across all its attempts. It is owned by the request's goroutine.
type call struct {
	req    any
	method string
	kind   kind
	// replicaOK means that an up-to-date replica can serve the call, and serializable that a stale
	// one can too.
	replicaOK, serializable bool
	// own means that the call asks about this node's data, so it must not be forwarded.
	own bool
	// epoch is the epoch that a forwarded call is addressed to; 0 matches any.
	epoch uint64
	// peerTerm is the Gate.Term of the node that forwarded the call, or 0.
	peerTerm uint64
	attempt  engine.Attempt
	ticket   waitqueue.Ticket

	// session and ranIn describe the last attempt that reached a primary: its session, if it was
	// local, and its epoch.
	session *session
	ranIn   uint64
	// unknown is set if a write may have been applied and no later attempt has settled that.
	unknown bool
	// header and trailer are the primary's, if the last attempt was forwarded.
	header, trailer metadata.MD
}

// newCall returns a call that arrives now.
func (d *dispatcher) newCall(req any, method string) call {
	c := call{req: req, method: method, kind: kinds[method], ticket: d.queue.NewTicket(req)}
	switch r := req.(type) {
	case *etcdserverpb.RangeRequest:
		c.replicaOK, c.serializable = true, r.Serializable
	case *etcdserverpb.TxnRequest:
		if engine.Mutates(r) {
			break
		}
		c.kind, c.replicaOK, c.serializable = readOnly, true, engine.Serializable(r)
	case *etcdserverpb.HashKVRequest, *etcdserverpb.HashRequest:
		c.replicaOK, c.own = true, true
	case *etcdserverpb.AlarmRequest:
		if r.Action == etcdserverpb.AlarmRequest_GET {
			c.kind = readOnly
		}
	case *etcdserverpb.LeaseGrantRequest:
		if r.ID == 0 {
			c.kind = retrySafe
		}
	}
	return c
}

// admit passes a call's result through its reservation. The response to a write never waits there:
// the write is committed.
func (c *call) admit(ctx context.Context, r *membudget.Reservation, response any, err error) (any, error) {
	if err == nil {
		size := int64(0)
		if c.kind == readOnly {
			size = wire.SizeOf(response)
		}
		response, err = r.Admit(ctx, response, size)
	}
	if err != nil {
		r.Release()
	}
	return response, err
}

// passMetadataBack relays the primary's response metadata to the client, if the call was forwarded.
// gRPC only rejects that when the call has already finished.
func (c *call) passMetadataBack(ctx context.Context) {
	if c.header != nil {
		_ = grpc.SetHeader(ctx, caller.ResponseMetadata(c.header))
	}
	if c.trailer != nil {
		_ = grpc.SetTrailer(ctx, caller.ResponseMetadata(c.trailer))
	}
}
