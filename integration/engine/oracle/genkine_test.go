package oracle

import (
	"math/rand/v2"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/protobuf/proto"
)

// kineKeys are keys that kine can hold and lists apart.
var kineKeys = []Bin{
	"/keys/a/1", "/keys/a/2", "/keys/a/3", "/keys/b/1", "/keys/b/2", "/keys/ab", "/keys/é", "/keys/A/1", "/keys/a/1/x",
}

var kinePrefixes = []Bin{"/keys/a/", "/keys/b/", "/keys/", "/keys/none/"}

// kineSequence draws operations that kine supports: those that Kubernetes uses.
func kineSequence(rng *rand.Rand) []Op {
	g := &generator{rng: rng, keys: kineKeys}
	ops := make([]Op, minOps+rng.IntN(maxOps-minOps+1))
	for i := range ops {
		ops[i] = g.kineOp()
	}
	return ops
}

func (g *generator) kineOp() Op {
	key := pick(g.rng, g.keys)
	return choose(g.rng,
		choice[Op]{10, func() Op { return Op{Txn: g.kineTxn(key, Rev{}, Op{Put: g.kinePut(key)}, oneIn(g.rng, 2))} }},
		choice[Op]{10, func() Op { return Op{Txn: g.kineTxn(key, g.kineMod(key), Op{Put: g.kinePut(key)}, true)} }},
		choice[Op]{8, func() Op { return Op{Txn: g.kineTxn(key, g.kineMod(key), Op{Delete: &DeleteOp{Key: key}}, true)} }},
		choice[Op]{3, func() Op {
			return Op{Txn: &TxnOp{Then: []Op{{Range: &RangeOp{Key: key}}, {Delete: &DeleteOp{Key: key}}}}}
		}},
		choice[Op]{4, func() Op {
			put := g.kinePut(key)
			put.PrevKv = oneIn(g.rng, 2)
			return Op{Put: put}
		}},
		choice[Op]{5, func() Op { return Op{Range: &RangeOp{Key: key, Limit: int64(g.rng.IntN(2))}} }},
		choice[Op]{8, func() Op { return Op{Range: g.kineList()} }},
		choice[Op]{4, func() Op { return Op{Watch: g.kineWatch()} }},
		choice[Op]{1, func() Op { return Op{Sync: &struct{}{}} }},
	)
}

// kineMod is mostly the key's present revision. It is never 0, which kine accepts only in the
// compare of a create.
func (g *generator) kineMod(key Bin) Rev {
	if oneIn(g.rng, 3) {
		return Rev{From: "cur"}
	}
	return Rev{From: "modOrCur", Key: key}
}

func (g *generator) kinePut(key Bin) *PutOp {
	return &PutOp{Key: key, Value: pick(g.rng, []Bin{"", "x", "y", "\x00\xff"})}
}

func (g *generator) kineTxn(key Bin, mod Rev, then Op, orElse bool) *TxnOp {
	o := &TxnOp{If: []Compare{{Key: key, Target: int32(pb.Compare_MOD), Number: mod}}, Then: []Op{then}}
	if orElse {
		o.Else = []Op{{Range: &RangeOp{Key: key}}}
	}
	return o
}

func (g *generator) kineList() *RangeOp {
	prefix := pick(g.rng, kinePrefixes)
	o := &RangeOp{Key: prefix, End: prefixEnd(prefix), Limit: int64(g.rng.IntN(4))}
	if oneIn(g.rng, 3) {
		o.Revision = Rev{From: "cur", Plus: -int64(g.rng.IntN(8))}
		if oneIn(g.rng, 2) { // how a list continues
			o.Key = "/keys/a/1\x00"
			o.End = prefixEnd("/keys/")
		}
	}
	if oneIn(g.rng, 4) {
		o.CountOnly, o.Limit = true, 0
	}
	return o
}

func (g *generator) kineWatch() *WatchOp {
	prefix := pick(g.rng, kinePrefixes)
	o := &WatchOp{Stream: g.rng.IntN(2), Key: prefix, End: prefixEnd(prefix), PrevKv: true}
	if oneIn(g.rng, 2) {
		o.Start = Rev{From: "cur", Plus: 1 - int64(g.rng.IntN(10))}
	}
	return o
}

// kineMask removes what kine doesn't store from responses.
func kineMask(answer proto.Message) {
	each(answer, func(m proto.Message) {
		switch m := m.(type) {
		case *mvccpb.KeyValue:
			m.Version = 0
		case *pb.ResponseOp:
			if r := m.GetResponseRange(); r != nil {
				r.Header = nil // kine repeats the transaction's header here
			}
			// kine returns deleted values whether or not the request asked for them.
			if d := m.GetResponseDeleteRange(); d != nil {
				d.PrevKvs = nil
				if d.Header != nil { // for a delete of a missing key, it is the transaction's
					d.Header.ClusterId, d.Header.MemberId, d.Header.RaftTerm = 0, 0, 0
				}
			}
		}
	})
}

// kineMaskEvent does the same for events.
func kineMaskEvent(e *mvccpb.Event) {
	if e.Type == mvccpb.DELETE && e.PrevKv != nil {
		e.PrevKv.CreateRevision = 0
	}
	kineMask(e)
}
