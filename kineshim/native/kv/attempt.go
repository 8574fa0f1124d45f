package kv

import (
	"context"
	"errors"
	"slices"

	"kineshim/kineshim/engine"
	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/membudget"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
)

var errPreviousCompacted = engine.InDoubtFinal("the write was committed, but the revision before it is compacted")

// pastWrite is a write that an earlier attempt has committed.
type pastWrite struct {
	rows []kinetable.LoadedRow
	// before is the keyspace as the write found it.
	before keyspace.View
	// meter counts the memory of the response.
	meter *membudget.Meter
}

// repeat reconstructs the response to a committed write, within the memory budget.
func repeat[R any](ctx context.Context, d *pastWrite, reconstruct func() (*R, error)) (response *R, err error) {
	err = membudget.Build(ctx, func(m *membudget.Meter) (err error) {
		d.meter = m
		response, err = reconstruct()
		return err
	})
	if _, tooLarge := errors.AsType[*membudget.TooLargeError](err); tooLarge {
		return nil, engine.InDoubtFinal("the write was committed, but its response doesn't fit into this server's memory")
	}
	return response, err
}

func (d *pastWrite) revision() int64 { return d.rows[0].Revision }

// findAttempt looks up whether an earlier attempt has committed a write. It returns nil if there
// was none or if it changed nothing. It can't commit later either: a write is retried only after
// the engine of its last attempt has stopped. If the outcome is no longer in the table, the error
// is InDoubt.
func (srv *Server) findAttempt(ctx context.Context, a engine.Attempt) (*pastWrite, error) {
	if !a.Again {
		return nil, nil
	}
	if err := srv.Failure.Err(); err != nil {
		return nil, engine.InDoubt(srv.Failure.Reason())
	}
	rows, err := srv.Store.FindAttempt(ctx, a.After, a.ID)
	if err != nil {
		return nil, engine.InDoubt("an earlier attempt could not be looked up: " + err.Error())
	}
	compacted := srv.Keys.Compacted()
	if len(rows) == 0 {
		if compacted > 0 && srv.Keys.Index.LastID(compacted) > a.After {
			return nil, engine.InDoubtFinal("an earlier attempt can't be looked up because its revision is compacted")
		}
		return nil, nil
	}
	before := rows[0].Revision - 1
	if before < compacted {
		return nil, errPreviousCompacted
	}
	return &pastWrite{rows: rows, before: srv.Keys.At(before, compacted, srv.Keys.Cached)}, nil
}

// repeatPut reconstructs the response to a committed put.
func (srv *Server) repeatPut(ctx context.Context, d *pastWrite, r *pb.PutRequest) (*pb.PutResponse, error) {
	response := &pb.PutResponse{Header: &pb.ResponseHeader{Revision: d.revision()}}
	if !r.PrevKv {
		return response, nil
	}
	kvs, err := srv.previously(ctx, d, mvcc.Single(string(r.Key)))
	if err == nil && len(kvs) > 0 {
		response.PrevKv = kvs[0]
	}
	return response, err
}

// repeatDelete reconstructs the response to a committed delete. If it found nothing and nothing
// before it in its transaction changed anything, its revision is the one before.
func (srv *Server) repeatDelete(
	ctx context.Context, d *pastWrite, r *pb.DeleteRangeRequest, changed bool,
) (*pb.DeleteRangeResponse, error) {
	release, err := srv.holdBefore(d)
	if err != nil {
		return nil, err
	}
	defer release()
	span := mvcc.SpanOf(r.Key, r.RangeEnd)
	response := &pb.DeleteRangeResponse{Header: &pb.ResponseHeader{Revision: d.revision()}, Deleted: d.before.Count(span)}
	if response.Deleted == 0 && !changed {
		response.Header.Revision = d.before.Revision()
	}
	if r.PrevKv && response.Deleted > 0 {
		response.PrevKvs, err = srv.previously(ctx, d, span)
	}
	return response, err
}

var errResponseLost = engine.InDoubtFinal("the transaction was committed, but its response is lost")

// repeatTxn reconstructs the response to a committed transaction. Its compares determine which
// branch it took. If that branch reads, or changes a key twice, its response can't be
// reconstructed. Kubernetes has no such branches.
func (srv *Server) repeatTxn(ctx context.Context, d *pastWrite, r *pb.TxnRequest) (*pb.TxnResponse, error) {
	release, err := srv.holdBefore(d)
	if err != nil {
		return nil, err
	}
	defer release()
	w := srv.newTxnRun(nil, 0)
	p := w.compare(d.before, r)
	if len(w.missing) > 0 {
		if err := d.meter.Add(keyspace.Cost(w.missing, true)); err != nil {
			return nil, err
		}
		if err := w.fetch(ctx, w.missing); err != nil {
			return nil, inDoubt(err)
		}
		p = w.compare(d.before, r)
	}
	response := &pb.TxnResponse{Header: &pb.ResponseHeader{Revision: d.revision()}, Succeeded: p.succeeded}
	var changed []mvcc.Span
	for _, op := range p.branch(r) {
		one, span, err := srv.repeatOp(ctx, d, op, len(changed) > 0)
		if err != nil {
			return nil, err
		}
		if slices.ContainsFunc(changed, func(s mvcc.Span) bool { return spansOverlap(s, span) }) {
			return nil, errResponseLost
		}
		if one.GetResponseDeleteRange() == nil || one.GetResponseDeleteRange().Deleted > 0 {
			changed = append(changed, span)
		}
		response.Responses = append(response.Responses, one)
	}
	return response, nil
}

// repeatOp reconstructs the response to one operation of a committed transaction, and returns the
// keys that it affects.
func (srv *Server) repeatOp(
	ctx context.Context, d *pastWrite, op *pb.RequestOp, changed bool,
) (*pb.ResponseOp, mvcc.Span, error) {
	if r := op.GetRequestPut(); r != nil {
		put, err := srv.repeatPut(ctx, d, r)
		return &pb.ResponseOp{Response: &pb.ResponseOp_ResponsePut{ResponsePut: put}}, mvcc.Single(string(r.Key)), err
	}
	if r := op.GetRequestDeleteRange(); r != nil {
		deleted, err := srv.repeatDelete(ctx, d, r, changed)
		one := &pb.ResponseOp{Response: &pb.ResponseOp_ResponseDeleteRange{ResponseDeleteRange: deleted}}
		return one, mvcc.SpanOf(r.Key, r.RangeEnd), err
	}
	return nil, mvcc.Span{}, errResponseLost
}

// spansOverlap reports whether a key can be in both spans.
func spansOverlap(a, b mvcc.Span) bool {
	return !a.Empty() && !b.Empty() && (a.Open || b.From < a.To) && (b.Open || a.From < b.To)
}

// previously returns the keys of a span as the write found them.
func (srv *Server) previously(ctx context.Context, d *pastWrite, s mvcc.Span) ([]*mvccpb.KeyValue, error) {
	release, err := srv.holdBefore(d)
	if err != nil {
		return nil, err
	}
	defer release()
	if err := (&forecast{meter: d.meter, view: d.before}).previous(s); err != nil {
		return nil, err
	}
	kvs, err := srv.Keys.Values(ctx, d.before.All(s))
	if err != nil {
		return nil, inDoubt(err)
	}
	return kvs, nil
}

// holdBefore keeps the rows that the write found from being deleted.
func (srv *Server) holdBefore(d *pastWrite) (release func(), err error) {
	release = srv.Keys.Hold()
	if d.before.Revision() < srv.Keys.Compacted() {
		release()
		return nil, errPreviousCompacted
	}
	return release, nil
}

// inDoubt wraps an error that prevents the response to a write that was committed.
func inDoubt(err error) error {
	return engine.InDoubt("the write was committed, but its response is lost: " + err.Error())
}
