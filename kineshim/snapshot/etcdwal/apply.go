package etcdwal

import (
	"context"
	"slices"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/snapshot/etcddb"
)

// Apply changes f's content as the entries would, and returns those that it has left out. It stops
// at the first entry whose effect isn't certain, since the later ones may depend on it.
func Apply(ctx context.Context, f *etcddb.File, entries []Entry) (rest []Entry, err error) {
	n := applicable(f, entries)
	if n == 0 {
		return entries, nil
	}

	o, err := newOverlay(ctx, f.Content, entries[:n])
	if err != nil {
		return entries, err
	}
	for _, e := range entries[:n] {
		o.apply(e)
	}
	f.Content = o.content()
	return entries[n:], nil
}

// applicable returns how many of the entries can be applied.
func applicable(f *etcddb.File, entries []Entry) int {
	// etcd checks permissions and alarms when it applies an entry, so it may have refused these.
	if f.HasAlarm || (f.Header.Access != nil && f.Header.Access.Enabled) {
		return 0
	}

	previous := Entry{Index: f.Index, Term: f.Term}
	for i, e := range entries {
		// An entry with an older term was discarded when the member received a snapshot.
		continuesLog := e.Index == previous.Index+1 && e.Term >= previous.Term
		restrictsWrites := e.Request.GetAuthEnable() != nil || e.Request.GetAlarm().GetAction() == pb.AlarmRequest_ACTIVATE
		if !continuesLog || restrictsWrites || !isSimple(e.txn()) {
			return i
		}
		previous = e
	}
	return len(entries)
}

// isSimple reports whether a transaction has only what Kubernetes and k3s use: single keys, and tests
// of whether their revision or version equals a number.
func isSimple(txn *pb.TxnRequest) bool {
	for _, c := range txn.GetCompare() {
		comparesNumber := c.GetTarget() == pb.Compare_MOD || c.GetTarget() == pb.Compare_VERSION
		if !comparesNumber || c.GetResult() != pb.Compare_EQUAL || len(c.GetRangeEnd()) > 0 {
			return false
		}
	}

	for _, op := range slices.Concat(txn.GetSuccess(), txn.GetFailure()) {
		keepsOldFields := op.GetRequestPut().GetIgnoreValue() || op.GetRequestPut().GetIgnoreLease()
		deletesRange := len(op.GetRequestDeleteRange().GetRangeEnd()) > 0
		readsHistory := op.GetRequestRange().GetRevision() != 0 // which fails the transaction after a compaction
		if keepsOldFields || deletesRange || readsHistory || op.GetRequestTxn() != nil {
			return false
		}
	}
	return true
}
