package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/benchmark"
)

// The operations' names in the results.
const (
	opCreate      = "create"
	opCreateIdle  = "create-idle"  // with 1,000 watches in which nothing happens
	opCreateOther = "create-other" // through another server of the same data
	opUpdate      = "update"
	opDelete      = "delete"
	opGet         = "get"
	opGetOther    = "get-other" // through another server of the same data
	opList500     = "list500"
	opListAll     = "listall"
	opCount       = "count"
	opCountFew    = "count-few" // of one namespace
	opMixed       = "mixed"
	opHot         = "hot"
	opWatchSame   = "watch-same"
	opWatchOther  = "watch-other"

	// A GET from kube-apiserver's watch cache.
	opCachedSame  = "cached-same"
	opCachedOther = "cached-other"
)

// operation returns what the workers of a line do.
func (k *keys) operation(l line) func(context.Context, *benchmark.Worker) error {
	update := func(ctx context.Context, w *benchmark.Worker) error {
		return k.pool[w.Index+l.workers*rand.IntN(poolKeys/l.workers)].Put(ctx, w.KV, benchmark.RandomValue(valueBytes))
	}
	switch l.op {
	case opCreate, opCreateIdle, opCreateOther:
		return k.create
	case opUpdate:
		return update
	case opDelete:
		return k.remove
	case opGet, opGetOther:
		return k.get
	case opList500:
		return k.listFirst
	case opListAll:
		return listAll
	case opCount:
		return func(ctx context.Context, w *benchmark.Worker) error { return count(ctx, w, listPrefix, k.listed) }
	case opCountFew:
		return func(ctx context.Context, w *benchmark.Worker) error {
			return count(ctx, w, fewPrefix, k.listed/listSpaces)
		}
	case opHot:
		return k.replaceHot
	}
	// opMixed: kube-apiserver's requests to its store when its own cache serves most reads.
	return func(ctx context.Context, w *benchmark.Worker) error {
		switch n := rand.IntN(100); {
		case n < 40:
			return k.get(ctx, w)
		case n < 79:
			return update(ctx, w)
		case n < 89:
			return k.create(ctx, w)
		case n < 90:
			return k.listFirst(ctx, w)
		}
		err := k.remove(ctx, w)
		if errors.Is(err, benchmark.ErrNothingLeft) {
			return k.create(ctx, w)
		}
		return err
	}
}

func (k *keys) create(ctx context.Context, w *benchmark.Worker) error {
	key := benchmark.Key{Name: k.freshKey()}
	done, err := key.TryPut(ctx, w.KV, benchmark.RandomValue(valueBytes))
	if err == nil && !done {
		err = errors.New("creating a new key was refused")
	}
	if err == nil {
		k.push(key)
	}
	return err
}

func (k *keys) remove(ctx context.Context, w *benchmark.Worker) error {
	key, err := k.pop()
	if err != nil {
		return err
	}
	return key.Delete(ctx, w.KV)
}

func (k *keys) get(ctx context.Context, w *benchmark.Worker) error {
	answer, err := w.KV.Range(ctx, &etcdserverpb.RangeRequest{Key: []byte(listKey(rand.IntN(k.listed)))})
	if err != nil {
		return err
	}
	return check(answer, 1)
}

// check detects incomplete responses.
func check(answer *etcdserverpb.RangeResponse, keys int) error {
	if len(answer.Kvs) != keys {
		return fmt.Errorf("a response with %d keys, not %d", len(answer.Kvs), keys)
	}
	for _, kv := range answer.Kvs {
		if len(kv.Value) != valueBytes {
			return fmt.Errorf("a value of %d bytes, not %d", len(kv.Value), valueBytes)
		}
	}
	return nil
}

// page reads a page of the listed keys from a key on, at a revision; 0 means now.
func page(ctx context.Context, w *benchmark.Worker, from string, revision int64) (*etcdserverpb.RangeResponse, error) {
	answer, err := w.KV.Range(ctx,
		&etcdserverpb.RangeRequest{Key: []byte(from), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(listPrefix)),
			Limit: pageKeys, Revision: revision})
	if err == nil {
		err = check(answer, pageKeys)
	}
	return answer, err
}

// listFirst reads the first page of many.
func (k *keys) listFirst(ctx context.Context, w *benchmark.Worker) error {
	answer, err := page(ctx, w, listPrefix, 0)
	if err == nil && !answer.More {
		err = errors.New("the first page claims to be the last")
	}
	return err
}

// listAll reads all listed keys in pages at one revision. Each page counts towards the rate, so
// that a listing that takes longer than the slice counts too.
func listAll(ctx context.Context, w *benchmark.Worker) error {
	const pages = listKeys / pageKeys
	from, revision := listPrefix, int64(0)
	for i := range pages {
		begun := time.Now()
		answer, err := page(ctx, w, from, revision)
		if err != nil {
			return err
		}
		if answer.More != (i < pages-1) {
			return fmt.Errorf("page %d of %d has the wrong end", i+1, pages)
		}
		w.Count(begun, 1.0/pages)
		from = string(answer.Kvs[pageKeys-1].Key) + "\x00"
		if revision == 0 {
			revision = answer.Header.GetRevision()
		}
	}
	return nil
}

func count(ctx context.Context, w *benchmark.Worker, prefix string, want int) error {
	answer, err := w.KV.Range(ctx,
		&etcdserverpb.RangeRequest{Key: []byte(prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(prefix)),
			CountOnly: true})
	if err == nil && answer.Count != int64(want) {
		err = fmt.Errorf("a count of %d, not %d", answer.Count, want)
	}
	return err
}

// replaceHot replaces the value of the one contended key. After a lost race it retries with the
// state from the Else branch. Only the attempt that succeeds counts towards the rate, because the
// lost ones become fewer as soon as a slice ends.
func (k *keys) replaceHot(ctx context.Context, w *benchmark.Worker) error {
	key := &k.hot[w.Index]
	key.Name = hotKey
	for {
		begun := time.Now()
		done, err := key.TryPut(ctx, w.KV, benchmark.RandomValue(valueBytes))
		if err != nil {
			return err
		}
		if done {
			w.Count(begun, 1)
			return nil
		}
	}
}
