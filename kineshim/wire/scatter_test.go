package wire

import (
	"math/rand/v2"
	"testing"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

func TestScatter_DecodesToTheSameMessageWithoutCopyingValues(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	large := 0
	kvs := func() (list []*mvccpb.KeyValue) {
		for range random.IntN(600) {
			value := make([]byte, random.IntN(1<<random.IntN(14)))
			for i := range value {
				value[i] = byte(random.Uint32())
			}
			if len(value) > CopiedBytes {
				large += len(value)
			}
			list = append(list, &mvccpb.KeyValue{Key: []byte("key"), Value: value, ModRevision: random.Int64()})
		}
		return list
	}
	for range 20 {
		large = 0
		inner := &pb.TxnResponse{Header: &pb.ResponseHeader{}, Responses: []*pb.ResponseOp{
			{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: &pb.DeleteRangeResponse{PrevKvs: kvs()}}},
			{Response: &pb.ResponseOp_ResponsePut{ResponsePut: &pb.PutResponse{}}},
		}}
		want := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: 7}, Succeeded: true, Responses: []*pb.ResponseOp{
			{Response: &pb.ResponseOp_ResponseRange{ResponseRange: &pb.RangeResponse{Kvs: kvs(), More: true, Count: 9}}},
			{Response: &pb.ResponseOp_ResponseTxn{ResponseTxn: inner}},
		}}
		buffers, err := scatter(want)
		if err != nil {
			t.Fatal(err)
		}
		got := new(pb.TxnResponse)
		if err := proto.Unmarshal(buffers.Materialize(), got); err != nil || !proto.Equal(got, want) {
			t.Fatalf("the message differs after decoding; error %v", err)
		}
		values := map[*byte]bool{}
		for _, kv := range append(want.Responses[0].GetResponseRange().Kvs,
			inner.Responses[0].GetResponseDeleteRange().PrevKvs...) {
			if len(kv.Value) > 0 {
				values[&kv.Value[0]] = true
			}
		}
		shared := 0
		for _, b := range buffers {
			if values[&b.ReadOnlyData()[0]] {
				shared += b.Len()
			}
		}
		if shared != large {
			t.Fatalf("%d bytes of values are shared, want %d", shared, large)
		}
	}
}
