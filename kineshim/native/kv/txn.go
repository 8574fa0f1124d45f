package kv

import (
	"context"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/sequencer"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/protobuf/proto"
)

// Txn runs a transaction. If it changes nothing in the committed keyspace, it is answered from
// there without a turn in the sequencer. That is a valid linearization point, and the losers of a
// race don't have to wait for a commit.
func (srv *Server) Txn(ctx context.Context, c *engine.Call, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	if err := CheckTxn(r, srv.MaxTxnOps); err != nil {
		return nil, err
	}
	if was, err := srv.findAttempt(ctx, c.Attempt); err != nil {
		return nil, err
	} else if was != nil {
		return repeat(ctx, was, func() (*pb.TxnResponse, error) { return srv.repeatTxn(ctx, was, r) })
	}
	size := proto.Size(r)
	if !onlyRanges(r) {
		if err := srv.checkSize(size); err != nil {
			return nil, err
		}
		if srv.Seq.NoSpace() && putsSomething(r) {
			return nil, rpctypes.ErrGRPCNoSpace
		}
	}
	if err := srv.Failure.Err(); err != nil {
		return nil, err
	}
	// If others wait for the same key, this one must wait behind them.
	response, err := ReadTxn(ctx, srv.Keys, r, srv.Seq.Contended)
	if response != nil || err != nil {
		return response, err
	}
	w := srv.newTxnRun(c, size)
	err = w.run(ctx, func(t *sequencer.WriteTxn) error {
		if srv.Seq.NoSpace() && putsSomething(r) { // raised while the transaction was queued
			return rpctypes.ErrGRPCNoSpace
		}
		v := t.View()
		p := w.compare(v, r)
		if err := w.missingValues(); err != nil {
			return err
		}
		if !p.succeeded && p.reads(r) {
			if key, hot := hotKey(r); hot && t.ShouldPark(key) {
				return sequencer.ErrParked
			}
		}
		err := w.check(v, r, p)
		if err == nil {
			err = w.missingValues()
		}
		if err == nil {
			err = t.CheckDeletes(w.deleted...)
		}
		if err == nil {
			err = w.forecast(v).txn(r, p)
		}
		if err == nil {
			response, err = w.execute(t.View, t, r, p)
		}
		if err == nil {
			response.Header.Revision = t.Revision()
		}
		return err
	})
	if err != nil {
		return nil, err
	}
	return response, nil
}

// ReadTxn answers a transaction from the committed keyspace if the branch that it takes there only
// reads. It returns nil if the branch writes, if the values needed to choose the branch aren't in
// memory, or if others wait for the same key.
func ReadTxn(
	ctx context.Context, k *keyspace.Keyspace, r *pb.TxnRequest, contended func(key string) bool,
) (response *pb.TxnResponse, err error) {
	err = membudget.Build(ctx, func(m *membudget.Meter) (err error) {
		response, err = (&txnRun{k: k, meter: m}).read(ctx, r, contended)
		return err
	})
	return response, err
}

// read is one attempt of ReadTxn.
func (w *txnRun) read(ctx context.Context, r *pb.TxnRequest, contended func(key string) bool) (*pb.TxnResponse, error) {
	release := w.k.Hold()
	defer release()
	v := w.k.Latest()
	p := w.compare(v, r)
	if w.missingValues() != nil || !p.reads(r) {
		return nil, nil
	}
	if key, hot := hotKey(r); hot && contended(key) {
		return nil, nil
	}
	if err := w.check(v, r, p); err != nil {
		return nil, err
	}
	response, err := w.execute(func() keyspace.View { return v }, nil, r, p)
	if err != nil {
		return nil, err
	}
	if err := w.loadValues(ctx); err != nil {
		return nil, err
	}
	response.Header.Revision = v.Revision()
	return response, nil
}

// compactionKey is the key with which API servers agree on which of them compacts. It may always be
// written: otherwise a full disk would prevent the compaction that frees space.
const compactionKey = "compact_rev_key"

// putsSomething reports whether any branch puts a key other than compactionKey.
func putsSomething(r *pb.TxnRequest) bool {
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if p := op.GetRequestPut(); p != nil && string(p.Key) != compactionKey ||
				op.GetRequestTxn() != nil && putsSomething(op.GetRequestTxn()) {
				return true
			}
		}
	}
	return false
}

// onlyRanges reports whether a transaction consists only of ranges. As in etcd, one with a nested
// transaction counts as a write, whatever that does.
func onlyRanges(r *pb.TxnRequest) bool {
	for _, branch := range [][]*pb.RequestOp{r.Success, r.Failure} {
		for _, op := range branch {
			if op.GetRequestRange() == nil {
				return false
			}
		}
	}
	return true
}
