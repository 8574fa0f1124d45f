package kineshim

import (
	"slices"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// needsConfirmation reports whether a call's result claims to be current without a commit that proves
// it. Such a result needs Gate.Confirm. Errors count too: a lease that isn't found may exist on a new
// primary.
func (c *call) needsConfirmation(response any, err error) bool {
	if c.serializable {
		return false
	}
	if err != nil {
		return status.Code(err) != codes.Unavailable
	}

	switch r := response.(type) {
	case *etcdserverpb.PutResponse, *etcdserverpb.LeaseGrantResponse, *etcdserverpb.LeaseRevokeResponse:
		return false
	case *etcdserverpb.MoveLeaderResponse: // this node is giving up its role
		return false
	case *etcdserverpb.DeleteRangeResponse:
		return r.GetDeleted() == 0
	case *etcdserverpb.TxnResponse:
		return !slices.ContainsFunc(r.GetResponses(), changedKeys)
	}
	return true
}

func changedKeys(op *etcdserverpb.ResponseOp) bool {
	return op.GetResponsePut() != nil || op.GetResponseDeleteRange().GetDeleted() > 0 ||
		slices.ContainsFunc(op.GetResponseTxn().GetResponses(), changedKeys)
}

// reportsMissingLease reports whether a stream's message says that a key lease doesn't exist. It is the
// only message that needs Gate.Confirm: a renewal is a commit, and watches and snapshots don't claim to
// be current.
func reportsMissingLease(message any) bool {
	r, ok := message.(*etcdserverpb.LeaseKeepAliveResponse)
	return ok && r.GetTTL() <= 0
}
