package etcdwal

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"

	"kineshim/kineshim/snapshot"
)

// maxTTLSeconds is the longest lease that etcd grants.
const maxTTLSeconds = 9_000_000_000

// overlay is a database's content with the changes of some entries.
type overlay struct {
	base   snapshot.Content
	header snapshot.Header
	// rows has the current state of every key that the entries use. A missing key has the zero Row.
	rows   map[string]snapshot.Row
	leases map[int64]snapshot.Lease
}

// newOverlay loads what the entries need, in one pass over base.
func newOverlay(ctx context.Context, base snapshot.Content, entries []Entry) (*overlay, error) {
	o := &overlay{base: base, header: base.Header, rows: map[string]snapshot.Row{}, leases: map[int64]snapshot.Lease{}}
	for _, l := range base.Leases {
		o.leases[l.ID] = l
	}

	revoked := map[int64]bool{}
	for _, e := range entries {
		for _, key := range writtenKeys(e.txn()) {
			o.rows[key] = snapshot.Row{}
		}
		for _, c := range e.txn().GetCompare() {
			o.rows[string(c.GetKey())] = snapshot.Row{}
		}
		if id := e.Request.GetLeaseRevoke().GetID(); id != 0 {
			revoked[id] = true
		}
	}

	return o, base.Rows(ctx, func(r snapshot.Row) error {
		if _, used := o.rows[r.Key]; used || revoked[r.Lease] {
			r.Value = slices.Clone(r.Value)
			o.rows[r.Key] = r
		}
		return nil
	})
}

// apply performs an applicable entry. All its changes share one revision.
func (o *overlay) apply(e Entry) {
	var changed bool
	switch r := e.Request; {
	case r.GetLeaseGrant() != nil:
		o.grant(r.GetLeaseGrant())
	case r.GetLeaseRevoke() != nil:
		changed = o.revoke(r.GetLeaseRevoke().GetID())
	default:
		changed = o.run(o.branch(e.txn()))
	}
	if changed {
		o.header.Revision++
	}
}

func (o *overlay) grant(r *pb.LeaseGrantRequest) {
	if _, exists := o.leases[r.GetID()]; exists || r.GetID() == 0 || r.GetTTL() > maxTTLSeconds {
		return
	}
	ttl := max(r.GetTTL(), 1)
	o.leases[r.GetID()] = snapshot.Lease{ID: r.GetID(), TTL: ttl, Remaining: time.Duration(ttl) * time.Second}
}

func (o *overlay) revoke(id int64) (changed bool) {
	if _, exists := o.leases[id]; !exists {
		return false
	}
	delete(o.leases, id)
	for key, row := range o.rows {
		if row.Lease == id {
			changed = o.remove(key) || changed
		}
	}
	return changed
}

func (o *overlay) branch(txn *pb.TxnRequest) []*pb.RequestOp {
	for _, c := range txn.GetCompare() {
		row := o.rows[string(c.GetKey())]
		holds := row.Mod == c.GetModRevision()
		if c.GetTarget() == pb.Compare_VERSION {
			holds = row.Version == c.GetVersion()
		}
		if !holds {
			return txn.GetFailure()
		}
	}
	return txn.GetSuccess()
}

// run performs all operations, or none if one names an unknown lease.
func (o *overlay) run(ops []*pb.RequestOp) (changed bool) {
	for _, op := range ops {
		id := op.GetRequestPut().GetLease()
		if _, exists := o.leases[id]; id != 0 && !exists {
			return false
		}
	}

	for _, op := range ops {
		switch {
		case op.GetRequestPut() != nil:
			o.put(op.GetRequestPut())
			changed = true
		case op.GetRequestDeleteRange() != nil:
			changed = o.remove(string(op.GetRequestDeleteRange().GetKey())) || changed
		}
	}
	return changed
}

func (o *overlay) put(r *pb.PutRequest) {
	key, revision := string(r.GetKey()), o.header.Revision+1
	old := o.rows[key]
	if old.Version == 0 {
		o.header.Keys++
	}
	o.rows[key] = snapshot.Row{
		Key: key, Value: r.GetValue(), Lease: r.GetLease(),
		Create: cmp.Or(old.Create, revision), Mod: revision, Version: old.Version + 1,
	}
}

func (o *overlay) remove(key string) (existed bool) {
	if o.rows[key].Version == 0 {
		return false
	}
	o.rows[key] = snapshot.Row{}
	o.header.Keys--
	return true
}

// content returns the result.
func (o *overlay) content() snapshot.Content {
	c := o.base
	c.Header, c.Rows = o.header, o.mergedRows
	c.Leases = slices.SortedFunc(maps.Values(o.leases), func(a, b snapshot.Lease) int { return cmp.Compare(a.ID, b.ID) })
	c.Header.Leases = int64(len(c.Leases))
	return c
}

func (o *overlay) mergedRows(ctx context.Context, yield func(snapshot.Row) error) error {
	pending := slices.Sorted(maps.Keys(o.rows))
	pending = slices.DeleteFunc(pending, func(key string) bool { return o.rows[key].Version == 0 })
	yieldPending := func(n int) error {
		for _, key := range pending[:n] {
			if err := yield(o.rows[key]); err != nil {
				return err
			}
		}
		pending = pending[n:]
		return nil
	}

	err := o.base.Rows(ctx, func(r snapshot.Row) error {
		if _, replaced := o.rows[r.Key]; replaced {
			return nil
		}
		before, _ := slices.BinarySearch(pending, r.Key)
		if err := yieldPending(before); err != nil {
			return err
		}
		return yield(r)
	})
	if err != nil {
		return err
	}
	return yieldPending(len(pending))
}
