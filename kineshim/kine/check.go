package kine

import (
	"bytes"
	"math"
	"unicode/utf8"

	"kineshim/kineshim/engine"

	"github.com/k3s-io/kine/pkg/server"
	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// maxKeyBytes is the longest key that always fits into an index of kine's table: a third of a page,
// less its header.
const maxKeyBytes = 2600

// compactKey is the key with which Kubernetes coordinates compaction. kine has a row of that
// name for itself, so it stores the key under another name and maps requests for it.
const compactKey = "compact_rev_key"

func refused(why string) error { return status.Error(codes.InvalidArgument, "etcdserver: "+why) }

// checkKey rejects keys that PostgreSQL's text type can't hold. The database error would fail every
// request in flight.
func checkKey(key []byte) error {
	if len(key) > maxKeyBytes {
		return refused("the key is too long for the kine engine")
	}
	if !utf8.Valid(key) || bytes.IndexByte(key, 0) >= 0 {
		return refused("the kine engine only supports UTF-8 keys without NUL bytes")
	}
	return nil
}

func checkTTL(ttl int64) error {
	if ttl > math.MaxInt32 {
		return rpctypes.ErrGRPCLeaseTTLTooLarge
	}
	return nil
}

func checkPut(r *etcdserverpb.PutRequest) error {
	switch {
	case len(r.Key) == 0:
		return rpctypes.ErrGRPCEmptyKey
	case r.IgnoreValue || r.IgnoreLease:
		return status.Error(codes.Unimplemented,
			"etcdserver: ignoreValue and ignoreLease are not supported by the kine engine")
	case r.Lease < 0 || r.Lease > math.MaxInt32:
		return rpctypes.ErrGRPCLeaseNotFound // kine's lease IDs are their TTLs
	case string(r.Key) == compactKey:
		return refused("the kine engine needs " + compactKey + " for itself: use the transaction that Kubernetes uses")
	}
	return checkKey(r.Key)
}

// checkRange allows one zero byte at the end of a range's start, with which a paged list continues
// after a key.
func checkRange(r *etcdserverpb.RangeRequest) error {
	if len(r.Key) == 0 {
		return rpctypes.ErrGRPCEmptyKey // kine would read all keys
	}
	key := r.Key
	if len(r.RangeEnd) > 0 {
		key = bytes.TrimSuffix(key, []byte{0})
		if err := checkEnd(r.RangeEnd); err != nil {
			return err
		}
	} else {
		r.Limit = 0 // at most one key matches, and kine rejects a limit
	}
	return checkKey(key)
}

func checkEnd(end []byte) error {
	if len(end) == 1 && end[0] == 0 {
		return refused("ranges without an end are not supported by the kine engine")
	}
	return checkKey(end)
}

func checkWatch(r *etcdserverpb.WatchCreateRequest) error {
	if len(r.Filters) > 0 {
		return refused("watch filters are not supported by the kine engine")
	}
	if err := checkKey(r.Key); err != nil {
		return err
	}
	return checkEnd(r.RangeEnd)
}

// checkTxn accepts only transactions that kine executes as written. kine matches their form but
// ignores some fields: it would write the compared key instead of the put's, or delete only one key
// of a range.
func checkTxn(r *etcdserverpb.TxnRequest) error {
	if len(r.Compare) > 1 || len(r.Success) == 0 || len(r.Success) > 2 || len(r.Failure) > 1 {
		return server.ErrNotSupported
	}
	var keys [][]byte
	for _, c := range r.Compare {
		if len(c.RangeEnd) > 0 || c.Result != etcdserverpb.Compare_EQUAL {
			return server.ErrNotSupported
		}
		keys = append(keys, c.Key)
	}
	for _, op := range append(append([]*etcdserverpb.RequestOp{}, r.Success...), r.Failure...) {
		key, err := checkOp(op)
		if err != nil {
			return err
		}
		keys = append(keys, key)
	}
	if len(keys[0]) == 0 {
		return rpctypes.ErrGRPCEmptyKey // kine would read all keys
	}
	for _, key := range keys {
		if !bytes.Equal(key, keys[0]) {
			return server.ErrNotSupported
		}
	}
	return checkForm(r)
}

// checkOp returns the one key that an operation concerns.
func checkOp(op *etcdserverpb.RequestOp) ([]byte, error) {
	switch op := op.Request.(type) {
	case *etcdserverpb.RequestOp_RequestPut:
		p := op.RequestPut
		if p == nil || p.PrevKv || p.IgnoreLease || p.IgnoreValue {
			return nil, server.ErrNotSupported
		}
		if len(p.Key) == 0 {
			return nil, rpctypes.ErrGRPCEmptyKey
		}
		if p.Lease < 0 || p.Lease > math.MaxInt32 {
			return nil, rpctypes.ErrGRPCLeaseNotFound
		}
		return p.Key, checkKey(p.Key)
	case *etcdserverpb.RequestOp_RequestRange:
		g := op.RequestRange
		if g == nil || len(g.RangeEnd) > 0 || g.Revision != 0 || g.CountOnly || g.KeysOnly || g.MinModRevision != 0 ||
			g.MaxModRevision != 0 || g.MinCreateRevision != 0 || g.MaxCreateRevision != 0 {
			return nil, server.ErrNotSupported
		}
		return g.Key, checkKey(g.Key)
	case *etcdserverpb.RequestOp_RequestDeleteRange:
		d := op.RequestDeleteRange
		if d == nil || len(d.RangeEnd) > 0 {
			return nil, server.ErrNotSupported
		}
		return d.Key, checkKey(d.Key)
	}
	return nil, server.ErrNotSupported
}

// checkForm rejects forms that kine misinterprets.
func checkForm(r *etcdserverpb.TxnRequest) error {
	deletes := r.Success[len(r.Success)-1].GetRequestDeleteRange() != nil
	if len(r.Compare) == 0 {
		if !deletes || r.Success[0].GetRequestRange() == nil || len(r.Failure) > 0 ||
			string(r.Success[0].GetRequestRange().Key) == compactKey {
			return server.ErrNotSupported
		}
		return nil
	}
	c := r.Compare[0]
	switch {
	case len(r.Failure) > 0 && r.Failure[0].GetRequestRange() == nil:
		return server.ErrNotSupported // kine would skip a write in the else branch
	case string(c.Key) == compactKey && c.Target != etcdserverpb.Compare_VERSION:
		return server.ErrNotSupported // kine has a row of that name for itself
	case c.Target == etcdserverpb.Compare_MOD && c.GetModRevision() < 0:
		return server.ErrNotSupported
	case deletes && c.Target == etcdserverpb.Compare_MOD && c.GetModRevision() == 0:
		return server.ErrNotSupported // kine would delete whatever is there
	}
	return nil
}

// withElse adds a range to a transaction without an else branch, and reports whether it did.
// plausibleTxn needs the range's result. Creates are left as they are.
func withElse(r *etcdserverpb.TxnRequest) (with *etcdserverpb.TxnRequest, added bool) {
	if len(r.Failure) > 0 || len(r.Compare) != 1 || r.Compare[0].GetModRevision() == 0 {
		return r, false
	}
	found := &etcdserverpb.RangeRequest{Key: r.Compare[0].Key}
	return &etcdserverpb.TxnRequest{Compare: r.Compare, Success: r.Success, Failure: []*etcdserverpb.RequestOp{
		{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: found}},
	}}, true
}

// plausibleTxn returns kine's response if it is plausible. A compare that failed although the
// response shows the compared revision hides a database error.
func plausibleTxn(r *etcdserverpb.TxnRequest, response *etcdserverpb.TxnResponse) (*etcdserverpb.TxnResponse, error) {
	if response.Succeeded {
		return response, nil
	}
	found := foundKV(response)
	var revision, version int64 // 0 when the key is missing
	if found != nil {
		revision, version = found.ModRevision, found.Version
	}
	c := r.Compare[0]
	shown := len(r.Failure) > 0 // a create without an else shows nothing
	if c.Target == etcdserverpb.Compare_MOD && shown && revision == c.GetModRevision() ||
		c.Target == etcdserverpb.Compare_VERSION && shown && version == c.GetVersion() {
		return nil, engine.InDoubt("kine reported a failed compare although the revision matches")
	}
	return response, nil
}

func foundKV(response *etcdserverpb.TxnResponse) *mvccpb.KeyValue {
	if len(response.Responses) != 1 {
		return nil
	}
	kvs := response.Responses[0].GetResponseRange().GetKvs()
	if len(kvs) == 0 {
		return nil
	}
	return kvs[0]
}

func foundOp(h *etcdserverpb.ResponseHeader, kvs []*mvccpb.KeyValue) *etcdserverpb.ResponseOp {
	found := &etcdserverpb.RangeResponse{Header: &etcdserverpb.ResponseHeader{Revision: h.GetRevision()}, Kvs: kvs,
		Count: int64(len(kvs))}
	return &etcdserverpb.ResponseOp{Response: &etcdserverpb.ResponseOp_ResponseRange{ResponseRange: found}}
}
