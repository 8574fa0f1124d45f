package kv

import (
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
)

// forecast takes the memory for the response to a write before the write changes anything, because
// afterwards it can no longer be refused.
type forecast struct {
	meter *membudget.Meter
	view  keyspace.View // hides what has been deleted so far
	// written is the size of the puts so far, which later operations may return.
	written int64
}

func (w *txnRun) forecast(v keyspace.View) *forecast { return &forecast{meter: w.meter, view: v} }

func (f *forecast) txn(r *pb.TxnRequest, p *txnPath) error {
	inner := p.inner
	for _, op := range p.branch(r) {
		var err error
		switch {
		case op.GetRequestRange() != nil:
			if _, err = f.view.Find(op.GetRequestRange(), f.meter); err == nil {
				err = f.meter.Add(f.written)
			}
		case op.GetRequestPut() != nil:
			err = f.put(op.GetRequestPut())
		case op.GetRequestDeleteRange() != nil:
			err = f.delete(op.GetRequestDeleteRange())
		case op.GetRequestTxn() != nil:
			err = f.txn(op.GetRequestTxn(), inner[0])
			inner = inner[1:]
		}
		if err != nil {
			return err
		}
	}
	return nil
}

func (f *forecast) put(r *pb.PutRequest) error {
	f.written += int64(len(r.Key) + len(r.Value))
	if !r.PrevKv {
		return nil
	}
	return f.previous(mvcc.Single(string(r.Key)))
}

func (f *forecast) delete(r *pb.DeleteRangeRequest) error {
	span := mvcc.SpanOf(r.Key, r.RangeEnd)
	defer func() { f.view.Hidden = append(f.view.Hidden, span) }()
	if !r.PrevKv {
		return nil
	}
	return f.previous(span)
}

// previous takes the memory for the keys of a span, with their values.
func (f *forecast) previous(s mvcc.Span) error {
	bytes := int64(0)
	f.view.Each(s, func(i mvcc.Item) bool {
		bytes += keyspace.ItemBytes + keyspace.ItemCost(i, true)
		return true
	})
	return f.meter.Add(bytes)
}
