package oracle

import (
	"cmp"
	"slices"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protopath"
	"google.golang.org/protobuf/reflect/protorange"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// headed are the responses with a header.
type headed interface{ GetHeader() *pb.ResponseHeader }

// normal removes what may differ from a response, and translates revisions and lease IDs into the
// sequence's terms. Everything that is left is compared.
func (s *system) normal(o outcome) {
	if o.err != nil {
		return
	}
	if a, ok := o.answer.(headed); ok && a.GetHeader() != nil {
		h := a.GetHeader()
		h.ClusterId, h.MemberId, h.RaftTerm = 0, 0, 0 // those inside a transaction have none, in etcd too
	}
	each(o.answer, func(m proto.Message) {
		switch m := m.(type) {
		case *pb.ResponseHeader:
			m.Revision = s.numbers.toRef(m.Revision)
		case *mvccpb.KeyValue:
			m.CreateRevision, m.ModRevision = s.numbers.toRef(m.CreateRevision), s.numbers.toRef(m.ModRevision)
			m.Lease = s.leaseOf(m.Lease)
		case *pb.LeaseGrantResponse:
			m.ID = s.leaseOf(m.ID)
		case *pb.LeaseKeepAliveResponse:
			m.ID = s.leaseOf(m.ID)
		case *pb.LeaseStatus:
			m.ID = s.leaseOf(m.ID)
		case *pb.LeaseTimeToLiveResponse:
			m.ID = s.leaseOf(m.ID)
			slices.SortFunc(m.Keys, slices.Compare) // etcd returns them in the order of a Go map
		}
	})
}

// each calls do with a message, and with all messages inside it.
func each(m proto.Message, do func(proto.Message)) {
	_ = protorange.Range(m.ProtoReflect(), func(p protopath.Values) error { // only do could fail it
		if inner, ok := p.Index(-1).Value.Interface().(protoreflect.Message); ok {
			do(inner.Interface())
		}
		return nil
	})
}

// alike equalizes the parts of two normalized responses that may differ because of when they were
// sent.
func (r *run) alike(ref, own outcome) {
	if ref.err != nil || own.err != nil {
		return
	}
	switch a := ref.answer.(type) {
	case *pb.LeaseTimeToLiveResponse:
		b := own.answer.(*pb.LeaseTimeToLiveResponse)
		// Each endpoint rounds, and on a busy machine one may grant a lease, or report on it, later
		// than the other.
		tolerance := 1 + int64(2*r.pair.slowest/time.Second)
		if a.TTL >= 0 && b.TTL >= 0 && (max(a.TTL-b.TTL, b.TTL-a.TTL) <= tolerance || r.pair.restarted && r.pair.renews) {
			b.TTL = a.TTL
		}
	case *pb.LeaseLeasesResponse:
		// They are in the order of their expiry, which a restart may change.
		if r.pair.restarted {
			for _, l := range [][]*pb.LeaseStatus{a.Leases, own.answer.(*pb.LeaseLeasesResponse).Leases} {
				slices.SortFunc(l, func(x, y *pb.LeaseStatus) int { return cmp.Compare(x.ID, y.ID) })
			}
		}
	}
	if r.pair.mask != nil {
		r.pair.mask(ref.answer)
		r.pair.mask(own.answer)
	}
}

// forgetLeases removes the leases of keys that are requested without their values: from 3.7 on,
// etcd doesn't return these. kineshim does, because clients of earlier etcd versions may rely on
// them.
func forgetLeases(o Op, answer proto.Message) {
	switch a := answer.(type) {
	case *pb.RangeResponse:
		for _, kv := range a.GetKvs() {
			if o.Range != nil && o.Range.KeysOnly {
				kv.Lease = 0
			}
		}
	case *pb.TxnResponse:
		for i, one := range a.GetResponses() {
			branch := o.Txn.Else
			if a.Succeeded {
				branch = o.Txn.Then
			}
			inner := branch[i%len(branch)] // they may be there several times
			if found := one.GetResponseRange(); found != nil {
				forgetLeases(inner, found)
			} else if txn := one.GetResponseTxn(); txn != nil {
				forgetLeases(inner, txn)
			}
		}
	}
}
