package keyspace

import (
	"testing"

	"go.etcd.io/etcd/api/v3/mvccpb"

	"kineshim/internal/process/memory"
	"kineshim/kineshim/kinetable"
)

func TestCache_KeepsOnlyCurrentAndRecentlyReplacedValues(t *testing.T) {
	const updates, valueBytes = 2000, 16 << 10

	k := New(Config{CacheBytes: 1 << 30})
	k.Begin(kinetable.Meta{})
	defer k.Abandon()

	// Each revision has one row, with the same ID.
	put := func(key string, created, revision int64) {
		applier := k.NewApplier(1)
		err := applier.Add(Change{ID: revision, KV: &mvccpb.KeyValue{
			Key: []byte(key), Value: make([]byte, valueBytes),
			CreateRevision: created, ModRevision: revision, Version: revision - created + 1,
		}})
		if err != nil {
			t.Fatal(err)
		}
		applier.Commit(revision)
	}

	put("unchanged", 2, 2)
	for revision := int64(3); revision <= updates; revision++ {
		put("renewed", 3, revision)
	}

	for what, id := range map[string]int64{"unchanged": 2, "current": updates, "previous": updates - 1} {
		if k.Cached(id) == nil {
			t.Errorf("the %s value is no longer cached", what)
		}
	}
	if got, limit := k.Cache.Stats().Bytes, memory.Here().RecentChanges; got > limit {
		t.Errorf("the cache has %d bytes for two keys, want at most the %d of the recent changes", got, limit)
	}
}
