package kv

import (
	"context"
	"errors"
	"slices"
	"time"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"
	"kineshim/kineshim/native/sequencer"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"
)

// MaxValueFetches limits how often a transaction is retried because values had to be fetched.
// Another retry means that they have changed again, and values that have just changed are usually
// in memory.
const MaxValueFetches = 10

// missingValuesError reports that an operation needs values that aren't in memory. It has changed
// nothing.
type missingValuesError struct{ items []mvcc.Item }

func (*missingValuesError) Error() string { return "the operation needs values that are not in memory" }

// txnRun carries one transaction through the sequencer. A put and a delete are small transactions.
type txnRun struct {
	k    *keyspace.Keyspace
	srv  *Server // nil if the transaction only reads
	call *engine.Call
	size int // of the request, in bytes
	// meter counts the memory of the fetched values and of the response.
	meter *membudget.Meter
	// fetched holds values that had to be fetched from the table, and values that a put keeps: the
	// cache may drop them between the check and the put. missing is what this attempt lacks.
	fetched map[int64]*mvccpb.KeyValue
	missing []mvcc.Item
	// deleted lists what the transaction deletes before the operation that is being checked.
	deleted []mvcc.Span
	// These are filled with values after the commit.
	ranges   []keyspace.RangeResult
	previous []mvcc.Item
	setters  []func([]*mvccpb.KeyValue)
}

// newTxnRun returns the run of a request of size bytes.
func (srv *Server) newTxnRun(c *engine.Call, size int) *txnRun {
	return &txnRun{k: srv.Keys, srv: srv, call: c, size: size}
}

// value returns an item with its value. If that isn't in memory, it returns nil and adds the item
// to missing.
func (w *txnRun) value(v keyspace.View, i mvcc.Item) *mvccpb.KeyValue {
	if kv := w.fetched[i.ID]; kv != nil {
		return kv
	}
	if kv := v.Known(i.ID); kv != nil {
		return kv
	}
	w.missing = append(w.missing, i)
	return nil
}

// missingValues returns an error if values are missing.
func (w *txnRun) missingValues() error {
	if len(w.missing) == 0 {
		return nil
	}
	return &missingValuesError{items: w.missing}
}

func (w *txnRun) keep(id int64, kv *mvccpb.KeyValue) {
	if w.fetched == nil {
		w.fetched = map[int64]*mvccpb.KeyValue{}
	}
	w.fetched[id] = kv
}

// run gives do its turn in the sequencer, fetches missing values and repeats it if necessary, and
// finally loads the values for the response. do must not change anything before it has all the
// values and the memory that it needs.
func (w *txnRun) run(ctx context.Context, do func(*sequencer.WriteTxn) error) error {
	return membudget.Build(ctx, func(m *membudget.Meter) error {
		*w = txnRun{k: w.k, srv: w.srv, call: w.call, size: w.size, meter: m}
		return w.runMetered(ctx, do)
	})
}

// runMetered is one attempt of run. No row is deleted from the table meanwhile.
func (w *txnRun) runMetered(ctx context.Context, do func(*sequencer.WriteTxn) error) error {
	release := w.k.Hold()
	defer release()
	for range MaxValueFetches {
		err := w.srv.Seq.SubmitSized(ctx, w.call, w.size, do)
		var need *missingValuesError
		if !errors.As(err, &need) {
			if err != nil {
				return err
			}
			if len(w.ranges)+len(w.previous) > 0 && w.call != nil {
				w.call.Gathered = time.Time{} // the response isn't complete yet
			}
			return afterCommit(w.loadValues(ctx))
		}
		if err := w.fetch(ctx, need.items); err != nil {
			return err
		}
		*w = txnRun{k: w.k, srv: w.srv, call: w.call, size: w.size, meter: w.meter, fetched: w.fetched}
	}
	return engine.Unavailable("the transaction compares values that change too fast to be read; nothing was done")
}

// fetch reads values from the table, and keeps them.
func (w *txnRun) fetch(ctx context.Context, items []mvcc.Item) error {
	if err := w.meter.Add(keyspace.Cost(items, true)); err != nil {
		return err
	}
	kvs, err := w.k.Values(ctx, items)
	if err != nil {
		return err
	}
	for n, i := range items {
		w.keep(i.ID, kvs[n])
	}
	return nil
}

// afterCommit returns an error that occurred after the commit: the write has been committed.
func afterCommit(err error) error {
	if status.Code(err) == codes.Unavailable {
		return engine.InDoubt(status.Convert(err).Message())
	}
	return err
}

// loadValues loads the values that the response needs.
func (w *txnRun) loadValues(ctx context.Context) error {
	for _, f := range w.ranges {
		if err := w.k.Fill(ctx, f); err != nil {
			return err
		}
	}
	if len(w.previous) == 0 {
		return nil
	}
	kvs, err := w.k.Values(ctx, w.previous)
	if err != nil {
		return err
	}
	for _, give := range w.setters {
		give(kvs)
	}
	return nil
}

// loadAfterCommit schedules set to be called, after the commit, with the items and their values.
func (w *txnRun) loadAfterCommit(items []mvcc.Item, set func([]*mvccpb.KeyValue)) {
	from := len(w.previous)
	w.previous = append(w.previous, items...)
	to := len(w.previous)
	w.setters = append(w.setters, func(all []*mvccpb.KeyValue) { set(all[from:to]) })
}

// check refuses an invalid transaction before anything is changed: transactions are atomic.
func (w *txnRun) check(v keyspace.View, r *pb.TxnRequest, p *txnPath) error {
	inner := p.inner
	for _, op := range p.branch(r) {
		var err error
		switch {
		case op.GetRequestRange() != nil:
			err = v.CheckInTxn(op.GetRequestRange().Revision)
		case op.GetRequestPut() != nil:
			err = w.checkPut(v, op.GetRequestPut())
		case op.GetRequestDeleteRange() != nil:
			w.deleted = append(w.deleted, mvcc.SpanOf(op.GetRequestDeleteRange().Key, op.GetRequestDeleteRange().RangeEnd))
		case op.GetRequestTxn() != nil:
			err = w.check(v, op.GetRequestTxn(), inner[0])
			inner = inner[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// checkPut refuses a put that refers to a missing lease, or that keeps the value or lease of a key
// which doesn't exist or will have been deleted by then. (etcd panics if it hasn't noticed that
// such a deletion and the put overlap.) It also makes sure that a value to be kept is in memory,
// and that a new key fits.
func (w *txnRun) checkPut(v keyspace.View, r *pb.PutRequest) error {
	if r.Lease != 0 {
		if _, _, ok := w.k.Leases.Get(r.Lease); !ok {
			return rpctypes.ErrGRPCLeaseNotFound
		}
	}
	if r.IgnoreValue || r.IgnoreLease {
		i, ok := v.Get(string(r.Key))
		if !ok || slices.ContainsFunc(w.deleted, func(s mvcc.Span) bool { return s.Contains(i.Key) }) {
			return rpctypes.ErrGRPCKeyNotFound
		}
		if r.IgnoreValue {
			if kv := w.value(v, i); kv != nil {
				w.keep(i.ID, kv)
			}
		}
	}
	return w.srv.Seq.Quota.CheckPut(r.Key)
}

// execute runs the branches of the path. now returns the keyspace with the changes so far. t makes
// the changes; it is nil if the path only reads. Otherwise the response must have been measured.
func (w *txnRun) execute(
	now func() keyspace.View, t *sequencer.WriteTxn, r *pb.TxnRequest, p *txnPath,
) (*pb.TxnResponse, error) {
	ops := p.branch(r)
	response := &pb.TxnResponse{
		Header: &pb.ResponseHeader{}, Succeeded: p.succeeded, Responses: make([]*pb.ResponseOp, len(ops)),
	}
	inner := p.inner
	for n, op := range ops {
		one := &pb.ResponseOp{}
		response.Responses[n] = one
		switch {
		case op.GetRequestRange() != nil:
			meter := w.meter
			if t != nil {
				meter = nil
			}
			found, err := now().Find(op.GetRequestRange(), meter)
			if err != nil {
				return nil, err
			}
			w.ranges = append(w.ranges, found)
			one.Response = &pb.ResponseOp_ResponseRange{ResponseRange: found.Response}
		case op.GetRequestPut() != nil:
			put, err := w.put(t, op.GetRequestPut())
			if err != nil {
				return nil, err
			}
			one.Response = &pb.ResponseOp_ResponsePut{ResponsePut: put}
		case op.GetRequestDeleteRange() != nil:
			one.Response = &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: w.delete(t, op.GetRequestDeleteRange())}
		case op.GetRequestTxn() != nil:
			txn, err := w.execute(now, t, op.GetRequestTxn(), inner[0])
			if err != nil {
				return nil, err
			}
			inner = inner[1:]
			one.Response = &pb.ResponseOp_ResponseTxn{ResponseTxn: txn}
		}
	}
	return response, nil
}

// put writes one key. The request has been checked.
func (w *txnRun) put(t *sequencer.WriteTxn, r *pb.PutRequest) (*pb.PutResponse, error) {
	value, leaseID := r.Value, r.Lease
	v := t.View()
	response := &pb.PutResponse{Header: &pb.ResponseHeader{}}
	if r.IgnoreValue || r.IgnoreLease || r.PrevKv {
		i, ok := v.Get(string(r.Key))
		if !ok && (r.IgnoreValue || r.IgnoreLease) {
			return nil, rpctypes.ErrGRPCKeyNotFound
		}
		if r.IgnoreValue {
			kv := w.value(v, i)
			if kv == nil {
				return nil, w.missingValues() // can't happen: checkPut has loaded it
			}
			value = kv.Value
		}
		if r.IgnoreLease {
			leaseID = i.Lease
		}
		if r.PrevKv && ok {
			w.loadAfterCommit([]mvcc.Item{i}, func(kvs []*mvccpb.KeyValue) { response.PrevKv = kvs[0] })
		}
	}
	t.Put(string(r.Key), value, leaseID)
	response.Header.Revision = t.Revision()
	return response, nil
}

// delete deletes a range of keys.
func (w *txnRun) delete(t *sequencer.WriteTxn, r *pb.DeleteRangeRequest) *pb.DeleteRangeResponse {
	response := &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{}}
	items := t.View().All(mvcc.SpanOf(r.Key, r.RangeEnd))
	if r.PrevKv && len(items) > 0 {
		w.loadAfterCommit(items, func(kvs []*mvccpb.KeyValue) { response.PrevKvs = kvs })
	}
	for _, i := range items {
		t.Delete(i)
	}
	response.Deleted = int64(len(items))
	response.Header.Revision = t.Revision()
	return response
}
