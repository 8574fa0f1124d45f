package overview

import (
	"context"
	"fmt"
	"strings"

	"go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/backup/journal"
	"kineshim/kineshim/snapshot"
)

const (
	// examples is how many keys of each group are named.
	examples = 8
	pageKeys = 2000
)

// Loss is how a restore changes the live data, apart from Kubernetes' leases and events.
type Loss struct{ Deleted, Reverted, Returned Group }

// Group counts keys, and names the first ones.
type Group struct {
	Count int
	First []string
}

func (g *Group) add(key string) {
	if journal.IsRoutine(key) {
		return
	}
	if g.Count++; len(g.First) < examples {
		g.First = append(g.First, key)
	}
}

// Compare compares the keys' revisions, which a restore preserves.
func Compare(ctx context.Context, restored *snapshot.Content, kv etcdserverpb.KVClient) (Loss, error) {
	var loss Loss
	live := liveKeys{kv: kv, from: []byte{0}}
	// skip counts the live keys before a key, or all for "", and returns the next one.
	skip := func(key string) (*mvccpb.KeyValue, error) {
		for ; ; live.page = live.page[1:] {
			if err := live.fill(ctx); err != nil || len(live.page) == 0 {
				return nil, err
			}
			if key != "" && string(live.page[0].Key) >= key {
				return live.page[0], nil
			}
			loss.Deleted.add(string(live.page[0].Key))
		}
	}
	err := restored.Rows(ctx, func(r snapshot.Row) error {
		next, err := skip(r.Key)
		if next == nil || string(next.Key) != r.Key {
			loss.Returned.add(r.Key)
			return err
		}
		if live.page = live.page[1:]; next.ModRevision != r.Mod {
			loss.Reverted.add(r.Key)
		}
		return nil
	})
	if err == nil {
		_, err = skip("")
	}
	return loss, err
}

// liveKeys pages through the keys. from is nil after the last page.
type liveKeys struct {
	kv   etcdserverpb.KVClient
	from []byte
	page []*mvccpb.KeyValue
}

func (l *liveKeys) fill(ctx context.Context) error {
	if len(l.page) > 0 || l.from == nil {
		return nil
	}
	r, err := l.kv.Range(ctx, &etcdserverpb.RangeRequest{
		Key: l.from, RangeEnd: []byte{0}, Limit: pageKeys, KeysOnly: true,
	})
	if err != nil {
		return err
	}
	if l.page, l.from = r.Kvs, nil; r.More {
		l.from = []byte(string(r.Kvs[len(r.Kvs)-1].Key) + "\x00")
	}
	return nil
}

// String doesn't say which side is newer: another history may have later writes than the live data.
func (l Loss) String() string {
	var b strings.Builder
	for _, g := range []struct {
		Group
		fate string
	}{
		{l.Returned, "Keys that COME BACK, because only the backup has them"},
		{l.Reverted, "Keys whose values in the backup COME BACK, and whose present values are LOST"},
		{l.Deleted, "Keys that are LOST, because the backup doesn't have them"},
	} {
		if g.Count > 0 {
			fmt.Fprintf(&b, "  %s: %d\n", g.fate, g.Count)
		}
		for _, key := range g.First {
			fmt.Fprintf(&b, "    %q\n", key)
		}
		if g.Count > len(g.First) {
			fmt.Fprintf(&b, "    and %d more\n", g.Count-len(g.First))
		}
	}
	if b.Len() == 0 {
		return "  No key differs from the backup, except perhaps for Kubernetes' leases and events.\n"
	}
	return b.String()
}
