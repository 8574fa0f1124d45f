package audit

import (
	"cmp"
	"context"
	"fmt"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/watchcheck"
)

// Endpoint is a store as reached through one node.
type Endpoint struct {
	Name string
	KV   clientv3.KV
}

// valueSize is the size of the values that requests store, in bytes.
const valueSize = 300

// do sends a request with its own timeout, and records it.
func (r *Recorder) do(ctx context.Context, ep Endpoint, e Entry, timeout time.Duration) Entry {
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	e.Endpoint = ep.Name
	begun := r.begin(e)
	answered := *begun
	if err := answered.ask(ctx, ep.KV); err != nil {
		answered.fail(err)
	}
	return r.end(begun, answered)
}

// ask sends the request and copies its response.
func (e *Entry) ask(ctx context.Context, kv clientv3.KV) error {
	if e.Op == List {
		return e.list(ctx, kv)
	}
	resp, err := kv.Do(ctx, e.request())
	if err != nil {
		return err
	}
	if get := resp.Get(); get != nil {
		e.take(get.Header)
		return e.saw(e.Key, get.Kvs...)
	}
	if put := resp.Put(); put != nil {
		e.take(put.Header)
		return e.sawBefore(put.PrevKv)
	}
	if deletion := resp.Del(); deletion != nil {
		e.take(deletion.Header)
		e.Deleted = deletion.Deleted
		return e.sawBefore(deletion.PrevKvs...)
	}
	return e.takeTxn(resp.Txn())
}

// request returns what to send. Create, Update and Delete are the transactions that Kubernetes
// sends.
func (e *Entry) request() clientv3.Op {
	value := string(watchcheck.Value(e.Nonce, valueSize))
	var before []clientv3.OpOption
	if e.Looks {
		before = append(before, clientv3.WithPrevKV())
	}
	switch e.Op {
	case Get:
		return clientv3.OpGet(e.Key)
	case GetStale:
		return clientv3.OpGet(e.Key, clientv3.WithSerializable())
	case GetAt:
		return clientv3.OpGet(e.Key, clientv3.WithRev(e.At))
	case GetPair:
		return clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpGet(e.Key), clientv3.OpGet(e.Second)}, nil)
	case PutPair:
		return clientv3.OpTxn(nil, []clientv3.Op{clientv3.OpPut(e.Key, value), clientv3.OpPut(e.Second, value)}, nil)
	case Put:
		return clientv3.OpPut(e.Key, value, before...)
	case Remove:
		return clientv3.OpDelete(e.Key, before...)
	}
	then, otherwise := clientv3.OpPut(e.Key, value), []clientv3.Op(nil)
	if e.Op == Delete {
		then = clientv3.OpDelete(e.Key)
	}
	if e.Looks {
		otherwise = append(otherwise, clientv3.OpGet(e.Key))
	}
	return clientv3.OpTxn([]clientv3.Cmp{e.Compare.of(e.Key)}, []clientv3.Op{then}, otherwise)
}

// of returns the comparison as it is sent.
func (c Compare) of(key string) clientv3.Cmp {
	switch c.Target {
	case Created:
		return clientv3.Compare(clientv3.CreateRevision(key), "=", c.Number)
	case Version:
		return clientv3.Compare(clientv3.Version(key), "=", c.Number)
	case Value:
		return clientv3.Compare(clientv3.Value(key), "=", string(watchcheck.Value(c.Nonce, valueSize)))
	}
	return clientv3.Compare(clientv3.ModRevision(key), "=", c.Number)
}

// take copies the header of a response.
func (e *Entry) take(h *pb.ResponseHeader) {
	e.Outcome, e.Revision, e.Member, e.Term = Acknowledged, h.GetRevision(), h.GetMemberId(), h.GetRaftTerm()
}

// saw records the state of a key that the request asked for.
func (e *Entry) saw(key string, kvs ...*mvccpb.KeyValue) error {
	if e.Seen == nil {
		e.Seen = map[string]watchcheck.KV{}
	}
	if len(kvs) > 1 || len(kvs) == 1 && string(kvs[0].Key) != key {
		return malformedError{fmt.Sprintf("asked for %q, shows %v", key, kvs)}
	}
	if len(kvs) == 1 {
		e.Seen[key] = watchcheck.StateOf(kvs[0])
	}
	return nil
}

// sawBefore records the state before an unconditional write.
func (e *Entry) sawBefore(kvs ...*mvccpb.KeyValue) error {
	if len(kvs) == 1 && kvs[0] == nil {
		kvs = nil
	}
	if !e.Looks && len(kvs) > 0 {
		return malformedError{fmt.Sprintf("shows %v unasked", kvs)}
	}
	return e.saw(e.Key, kvs...)
}

func (e *Entry) takeTxn(resp *clientv3.TxnResponse) error {
	e.take(resp.Header)
	wanted := e.keys()
	if !resp.Succeeded {
		e.Outcome, wanted = Refused, nil
		if e.Looks {
			wanted = e.keys()
		}
	}
	if len(resp.Responses) != len(wanted) {
		return malformedError{fmt.Sprintf("%d responses, not %d", len(resp.Responses), len(wanted))}
	}
	for n, r := range resp.Responses {
		if read := r.GetResponseRange(); read != nil {
			if err := e.saw(wanted[n], read.Kvs...); err != nil {
				return err
			}
		}
		e.Deleted += r.GetResponseDeleteRange().GetDeleted()
	}
	return nil
}

// list reads in pages, all of them at the revision of the first.
func (e *Entry) list(ctx context.Context, kv clientv3.KV) error {
	e.Seen = map[string]watchcheck.KV{}
	revision := e.At
	for from := e.Key; ; {
		resp, err := kv.Get(ctx, from, clientv3.WithRange(clientv3.GetPrefixRangeEnd(e.Key)),
			clientv3.WithLimit(e.Limit), clientv3.WithRev(revision))
		if err != nil {
			return err
		}
		if e.Revision == 0 {
			e.take(resp.Header)
			revision = cmp.Or(revision, e.Revision)
		}
		for _, kv := range resp.Kvs {
			if _, twice := e.Seen[string(kv.Key)]; twice {
				return malformedError{fmt.Sprintf("shows %s twice", kv.Key)}
			}
			e.Seen[string(kv.Key)] = watchcheck.StateOf(kv)
			from = string(kv.Key) + "\x00"
		}
		if !resp.More {
			return nil
		}
		if len(resp.Kvs) == 0 {
			return malformedError{"a page says there is more, but is empty"}
		}
	}
}
