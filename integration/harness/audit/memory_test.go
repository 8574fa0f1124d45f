package audit

import (
	"context"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"
	"google.golang.org/grpc"
)

// served exposes the in-memory store through the part of etcd's API that Kubernetes uses.
type served struct {
	pb.KVClient
	*memory
}

// endpoint is the store as reached through a node.
func (m *memory) endpoint(name string) Endpoint {
	return Endpoint{name, clientv3.NewKVFromKVClient(served{memory: m}, nil)}
}

func (a answer) header() *pb.ResponseHeader {
	return &pb.ResponseHeader{Revision: a.revision}
}

func (s served) Range(_ context.Context, r *pb.RangeRequest, _ ...grpc.CallOption) (*pb.RangeResponse, error) {
	read := s.Get
	if len(r.RangeEnd) > 0 {
		read = s.List
	}
	a := read(string(r.Key))
	return &pb.RangeResponse{Header: a.header(), Kvs: a.shown}, nil
}

func (s served) Txn(_ context.Context, r *pb.TxnRequest, _ ...grpc.CallOption) (*pb.TxnResponse, error) {
	compared, put := r.Compare[0].GetModRevision(), r.Success[0].GetRequestPut()
	op := Delete
	switch {
	case put != nil && compared == 0:
		op = Create
	case put != nil:
		op = Update
	}
	a, err := s.Write(op, string(r.Compare[0].Key), put.GetValue(), compared)
	if err != nil {
		return nil, err
	}
	resp := &pb.TxnResponse{Header: a.header(), Succeeded: a.succeeded}
	switch {
	case a.succeeded && op == Delete:
		resp.Responses = []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponseDeleteRange{
			ResponseDeleteRange: &pb.DeleteRangeResponse{Deleted: a.deleted}}}}
	case a.succeeded:
		resp.Responses = []*pb.ResponseOp{{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}}}
	case len(r.Failure) > 0:
		resp.Responses = []*pb.ResponseOp{rangeAnswer(a.shown...)}
	}
	return resp, nil
}

func rangeAnswer(kvs ...*mvccpb.KeyValue) *pb.ResponseOp {
	return &pb.ResponseOp{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: kvs}}}
}
