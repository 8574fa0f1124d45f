package kv

import (
	"context"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/sequencer"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// Put writes one key.
func (srv *Server) Put(ctx context.Context, c *engine.Call, r *pb.PutRequest) (*pb.PutResponse, error) {
	if err := checkPut(r); err != nil {
		return nil, err
	}
	if was, err := srv.findAttempt(ctx, c.Attempt); err != nil {
		return nil, err
	} else if was != nil {
		return repeat(ctx, was, func() (*pb.PutResponse, error) { return srv.repeatPut(ctx, was, r) })
	}
	if srv.Seq.NoSpace() {
		return nil, rpctypes.ErrGRPCNoSpace
	}
	size := proto.Size(r)
	if err := srv.checkSize(size); err != nil {
		return nil, err
	}
	w := srv.newTxnRun(c, size)
	var response *pb.PutResponse
	err := w.run(ctx, func(t *sequencer.WriteTxn) error {
		if srv.Seq.NoSpace() { // raised while the put was queued
			return rpctypes.ErrGRPCNoSpace
		}
		err := w.checkPut(t.View(), r)
		if err == nil {
			err = w.missingValues()
		}
		if err == nil {
			err = w.forecast(t.View()).put(r)
		}
		if err == nil {
			response, err = w.put(t, r)
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// DeleteRange deletes a range of keys.
func (srv *Server) DeleteRange(
	ctx context.Context, c *engine.Call, r *pb.DeleteRangeRequest,
) (*pb.DeleteRangeResponse, error) {
	if err := checkDelete(r); err != nil {
		return nil, err
	}
	if was, err := srv.findAttempt(ctx, c.Attempt); err != nil {
		return nil, err
	} else if was != nil {
		return repeat(ctx, was, func() (*pb.DeleteRangeResponse, error) { return srv.repeatDelete(ctx, was, r, false) })
	}
	size := proto.Size(r)
	if err := srv.checkSize(size); err != nil {
		return nil, err
	}
	w := srv.newTxnRun(c, size)
	var response *pb.DeleteRangeResponse
	err := w.run(ctx, func(t *sequencer.WriteTxn) error {
		if err := t.CheckDeletes(mvcc.SpanOf(r.Key, r.RangeEnd)); err != nil {
			return err
		}
		if err := w.forecast(t.View()).delete(r); err != nil {
			return err
		}
		response = w.delete(t, r)
		return nil
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}
