package transfer

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"math"
	"time"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/kineshim/snapshot"
)

const (
	// ComparePage is how many keys are read at once.
	ComparePage = 200
	// reloadTimeout is the timeout for the primary to load the new data and serve again.
	reloadTimeout = 5 * time.Minute
	// requestTimeout is the timeout for one request. A page of the largest objects takes a second.
	requestTimeout = 10 * time.Second
	// retryInterval is the interval between retries.
	retryInterval = 200 * time.Millisecond
	// shownDifferences is how many differences are listed.
	shownDifferences = 10
)

// Compare reads all keys back as they were right after the import, and compares them with the
// copy, one by one, so concurrent client writes don't matter. It reports its progress in keys.
func Compare(ctx context.Context, kv etcdserverpb.KVClient, sent Data, revision int64,
	progress func(done, of int64)) error {
	reader, stop := sent.Pipe(ctx)
	defer stop()
	want, err := snapshot.NewReader(reader)
	if err != nil {
		return err
	}

	there := &target{kv: kv, revision: revision, next: []byte{0}}
	d := differences{}
	done, leases := int64(0), map[int64]bool{}
	for {
		r, err := want.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		if err != nil {
			return fmt.Errorf("compare: %w", err)
		}
		if r.Lease != nil {
			leases[r.Lease.ID] = true
			continue
		}
		if !leases[r.Row.Lease] {
			r.Row.Lease = 0 // the key's lease is missing from the source
		}
		if err := there.compare(ctx, *r.Row, &d); err != nil {
			return notCompared(ctx, err)
		}
		done++
		progress(done, want.Header().Keys)
	}
	if err := there.rest(ctx, &d); err != nil {
		return notCompared(ctx, err)
	}
	return d.err()
}

// AwaitLoaded returns once the primary serves again after its keys were replaced.
func AwaitLoaded(ctx context.Context, kv etcdserverpb.KVClient) error {
	_, err := (&target{kv: kv, next: []byte{0}}).read(ctx)
	return err
}

func notCompared(ctx context.Context, err error) error {
	if ctx.Err() != nil {
		err = errors.New("interrupted")
	}
	return fmt.Errorf("the import completed, but reading it back for verification failed: %w\nsee shimctl status; "+
		"to be sure, import again with --replace", err)
}

// differences are between the copy and what was read back.
type differences struct {
	count int64
	first []string
}

func (d *differences) add(format string, args ...any) {
	d.count++
	if len(d.first) < shownDifferences {
		d.first = append(d.first, fmt.Sprintf(format, args...))
	}
}

func (d *differences) err() error {
	if d.count == 0 {
		return nil
	}
	text := ""
	for _, s := range d.first {
		text += "\n  " + s
	}
	return fmt.Errorf("%d keys differ from the source; don't start k3s with this cluster:%s", d.count, text)
}

// target reads a cluster's keys in ascending order, at one revision.
type target struct {
	kv       etcdserverpb.KVClient
	revision int64
	next     []byte // where the next page begins; nil after the last one
	page     []*mvccpb.KeyValue
}

// head returns the next key, or nil after the last one.
func (t *target) head(ctx context.Context) (*mvccpb.KeyValue, error) {
	if len(t.page) == 0 && t.next != nil {
		r, err := t.read(ctx)
		if err != nil {
			return nil, err
		}
		t.page, t.next = r.GetKvs(), nil
		if r.GetMore() && len(t.page) > 0 {
			t.next = append(bytes.Clone(t.page[len(t.page)-1].GetKey()), 0)
		}
	}
	if len(t.page) == 0 {
		return nil, nil
	}
	return t.page[0], nil
}

// read requests a page. It retries while the datastore is unavailable or the node is hung.
func (t *target) read(ctx context.Context) (*etcdserverpb.RangeResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, reloadTimeout)
	defer cancel()
	for {
		once, done := context.WithTimeout(ctx, requestTimeout)
		r, err := t.kv.Range(once,
			&etcdserverpb.RangeRequest{Key: t.next, RangeEnd: []byte{0}, Limit: ComparePage, Revision: t.revision},
			grpc.MaxCallRecvMsgSize(math.MaxInt32), grpc.WaitForReady(true))
		done()
		if c := status.Code(err); c != codes.Unavailable && c != codes.DeadlineExceeded {
			return r, err
		}
		select {
		case <-ctx.Done():
			return nil, err
		case <-time.After(retryInterval):
		}
	}
}

// compare finds the row, and records any difference.
func (t *target) compare(ctx context.Context, want snapshot.Row, d *differences) error {
	for {
		kv, err := t.head(ctx)
		if err != nil {
			return err
		}
		if kv == nil || string(kv.GetKey()) > want.Key {
			d.add("%q is missing", want.Key)
			return nil
		}
		t.page = t.page[1:]
		if string(kv.GetKey()) < want.Key {
			d.add("%q is not in the source", kv.GetKey())
			continue
		}
		got := snapshot.Row{Key: want.Key, Create: kv.GetCreateRevision(), Mod: kv.GetModRevision(),
			Version: kv.GetVersion(), Lease: kv.GetLease()}
		switch {
		case !bytes.Equal(kv.GetValue(), want.Value):
			d.add("%q has a different value", want.Key)
		case got.Create != want.Create || got.Mod != want.Mod || got.Version != want.Version || got.Lease != want.Lease:
			d.add("%q has a different revision, version or lease", want.Key)
		}
		return nil
	}
}

// rest records the keys after the last row.
func (t *target) rest(ctx context.Context, d *differences) error {
	for {
		kv, err := t.head(ctx)
		if err != nil || kv == nil {
			return err
		}
		t.page = t.page[1:]
		d.add("%q is not in the source", kv.GetKey())
	}
}
