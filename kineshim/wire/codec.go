// Package wire is the endpoint's gRPC codec. It passes forwarded messages through undecoded, counts
// traffic and large responses, and rejects malformed or oversized requests before decoding them.
package wire

import (
	"sync/atomic"

	"kineshim/kineshim/membudget"
	pb "kineshim/proto"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/encoding"
	grpcproto "google.golang.org/grpc/encoding/proto"
	"google.golang.org/grpc/mem"
	"google.golang.org/protobuf/proto"
)

// Frame is one message in wire format. Forwarded messages pass through the node as frames, which
// preserves fields added by a newer client or server.
type Frame struct {
	Bytes []byte
	// pieces replaces Bytes in a large message, which stays in the buffers that it arrived in.
	pieces mem.BufferSlice
}

func (f *Frame) buffers() mem.BufferSlice {
	if f.pieces != nil {
		return f.pieces
	}
	return mem.BufferSlice{mem.SliceBuffer(f.Bytes)}
}

// take fills the frame from buffers that gRPC would otherwise reuse.
func (f *Frame) take(data mem.BufferSlice) {
	*f = Frame{}
	if data.Len() < scatterFrom {
		f.Bytes = data.Materialize()
		return
	}
	data.Ref() // never freed, so they are garbage collected instead of being pooled
	for _, piece := range data {
		f.pieces = append(f.pieces, mem.SliceBuffer(piece.ReadOnlyData()))
	}
}

// Decode unmarshals the message.
func (f *Frame) Decode(into proto.Message) error {
	if f.pieces != nil {
		return proto.Unmarshal(f.pieces.Materialize(), into)
	}
	return proto.Unmarshal(f.Bytes, into)
}

// Codec passes frames through and leaves everything else to gRPC's own codec.
type Codec struct {
	encoding.CodecV2
	// Budget, if not nil, counts large encoded messages.
	Budget *membudget.Budget
	// Traffic, if not nil, counts the bytes of all messages.
	Traffic *Traffic
}

// Traffic counts the bytes of messages, without gRPC and TLS overhead.
type Traffic struct{ Received, Sent atomic.Uint64 }

// NewCodec returns a codec that counts nothing.
func NewCodec() Codec { return Codec{CodecV2: encoding.GetCodecV2(grpcproto.Name)} }

// Marshal returns a frame's bytes, or the encoded message.
func (c Codec) Marshal(v any) (mem.BufferSlice, error) {
	b, err := c.encode(v)
	if err == nil && c.Traffic != nil {
		c.Traffic.Sent.Add(uint64(b.Len()))
	}
	return b, err
}

func (c Codec) encode(v any) (b mem.BufferSlice, err error) {
	var reservation *membudget.Reservation
	if a, ok := v.(*membudget.Admitted); ok {
		v, reservation = a.Message, a.Reservation
	}
	switch m := v.(type) {
	case *pb.FollowResponse: // not counted, so that clients that don't read can't stall replication
		return c.CodecV2.Marshal(v)
	case *Frame:
		b = m.buffers()
	default:
		if message, ok := v.(proto.Message); ok && reservation != nil && proto.Size(message) >= scatterFrom {
			b, err = scatter(message)
		} else {
			b, err = c.CodecV2.Marshal(v)
		}
	}
	return c.Budget.Hold(b, reservation), err
}

// Unmarshal decodes a message, or keeps it in a Frame. It checks a transaction's limits before
// decoding it.
func (c Codec) Unmarshal(data mem.BufferSlice, v any) error {
	if r, ok := v.(*incoming); ok {
		r.err = c.Unmarshal(data, r.message)
		return nil
	}
	if c.Traffic != nil {
		c.Traffic.Received.Add(uint64(data.Len()))
	}
	if f, ok := v.(*Frame); ok {
		f.take(data)
		return nil
	}
	if _, ok := v.(*etcdserverpb.TxnRequest); !ok {
		return c.CodecV2.Unmarshal(data, v)
	}
	whole := data.MaterializeToBuffer(mem.DefaultBufferPool())
	defer whole.Free()
	if err := checkTxnShape(whole.ReadOnlyData()); err != nil {
		return err
	}
	return c.CodecV2.Unmarshal(mem.BufferSlice{whole}, v)
}

// SizeOf estimates the encoded size of a response to a read or a watch.
func SizeOf(response any) (size int64) {
	switch r := response.(type) {
	case *Frame:
		size = int64(len(r.Bytes) + r.pieces.Len())
	case *etcdserverpb.RangeResponse:
		for _, kv := range r.GetKvs() {
			size += keyValueSize(kv)
		}
	case *etcdserverpb.RangeStreamResponse:
		size = SizeOf(r.RangeResponse)
	case *etcdserverpb.WatchResponse:
		for _, event := range r.Events {
			size += keyValueSize(event.Kv) + keyValueSize(event.PrevKv)
		}
	}
	return size
}

func keyValueSize(kv *mvccpb.KeyValue) int64 { return int64(len(kv.GetKey()) + len(kv.GetValue())) }
