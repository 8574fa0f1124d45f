// Package benchmark has what the benchmarks share: a lightweight etcd client, loads that measure
// themselves, and the comparison of results with goals.
package benchmark

import (
	"context"
	"errors"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"google.golang.org/grpc"

	"kineshim/integration/harness/audit"
)

// connections is how many the workers of a load share. kube-apiserver has one for each kind of
// object.
const connections = 8

// Server is a server of the etcd API, with the connections to it. etcd's own client would use more
// CPU time than the servers under test, and would retry failed reads by itself.
type Server struct{ conns []*grpc.ClientConn }

// Dial creates the connections, which are established on first use.
func Dial(address string) (*Server, error) {
	s := &Server{}
	for range connections {
		conn, err := audit.Connect(address)
		if err != nil {
			s.Close()
			return nil, err
		}
		s.conns = append(s.conns, conn)
	}
	return s, nil
}

// KV is a client on one of the connections, which the worker's number selects.
func (s *Server) KV(worker int) etcdserverpb.KVClient {
	return etcdserverpb.NewKVClient(s.conns[worker%connections])
}

// Leases is a client of the lease API.
func (s *Server) Leases() etcdserverpb.LeaseClient { return etcdserverpb.NewLeaseClient(s.conns[0]) }

// Close closes all connections.
func (s *Server) Close() {
	for _, conn := range s.conns {
		_ = conn.Close() // it fails only if it is closed already
	}
}

// Key is a key as its only writer knows it.
type Key struct {
	Name string
	// Revision is that of the last write. 0: there was none, or its outcome is unknown.
	Revision int64
	// Lease is attached by each put; 0 is none.
	Lease int64
}

// errRefused is unexpected, because no other client writes the key.
var errRefused = errors.New("a write was refused although it compared the key's current revision")

// Put creates or replaces the key. After a write whose outcome is unknown, it may take two
// attempts.
func (k *Key) Put(ctx context.Context, kv etcdserverpb.KVClient, value []byte) error {
	sure := k.Revision != 0
	done, err := k.TryPut(ctx, kv, value)
	if err == nil && !done && !sure {
		done, err = k.TryPut(ctx, kv, value)
	}
	if err == nil && !done {
		err = errRefused
	}
	return err
}

// TryPut writes the key if its revision is the known one, with the transactions of Kubernetes'
// GuaranteedCreate and GuaranteedUpdate. It reports whether it was, and otherwise learns the
// current revision.
func (k *Key) TryPut(ctx context.Context, kv etcdserverpb.KVClient, value []byte) (bool, error) {
	return k.change(ctx, kv, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestPut{
		RequestPut: &etcdserverpb.PutRequest{Key: []byte(k.Name), Value: value, Lease: k.Lease}}})
}

// Delete is Kubernetes' OptimisticDelete.
func (k *Key) Delete(ctx context.Context, kv etcdserverpb.KVClient) error {
	done, err := k.change(ctx, kv, &etcdserverpb.RequestOp{Request: &etcdserverpb.RequestOp_RequestDeleteRange{
		RequestDeleteRange: &etcdserverpb.DeleteRangeRequest{Key: []byte(k.Name)}}})
	if err == nil && !done {
		err = errRefused
	}
	return err
}

// change sends a write that compares the known revision, and learns the current one.
func (k *Key) change(ctx context.Context, kv etcdserverpb.KVClient, success *etcdserverpb.RequestOp) (bool, error) {
	known := k.Revision
	k.Revision = 0 // until a response shows it
	read := &etcdserverpb.RangeRequest{Key: []byte(k.Name)}
	request := &etcdserverpb.TxnRequest{Success: []*etcdserverpb.RequestOp{success}, Compare: []*etcdserverpb.Compare{{
		Result: etcdserverpb.Compare_EQUAL, Target: etcdserverpb.Compare_MOD, Key: []byte(k.Name),
		TargetUnion: &etcdserverpb.Compare_ModRevision{ModRevision: known}}}}
	if known != 0 { // a create has no Else
		request.Failure = []*etcdserverpb.RequestOp{{Request: &etcdserverpb.RequestOp_RequestRange{RequestRange: read}}}
	}
	answer, err := kv.Txn(ctx, request)
	if err != nil {
		return false, err
	}
	if answer.Succeeded {
		k.Revision = answer.Header.GetRevision()
		return true, nil
	}
	var now *etcdserverpb.RangeResponse
	if known != 0 {
		now = answer.Responses[0].GetResponseRange()
	} else {
		now, err = kv.Range(ctx, read)
	}
	if kvs := now.GetKvs(); len(kvs) == 1 {
		k.Revision = kvs[0].ModRevision
	}
	return false, err
}
