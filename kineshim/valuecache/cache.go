package valuecache

import (
	"math/bits"
	"unsafe"

	"go.etcd.io/etcd/api/v3/mvccpb"
)

const (
	// maxShards is well above the usual number of cores, so that two rarely contend for the same
	// shard.
	maxShards = 16
	// shardBytes is the minimum size of a shard, so that an eighth of it holds the largest value
	// that a request can contain (1.5 MiB).
	shardBytes = 16 << 20
	// One entry may take at most 1/largest of a shard. Larger ones would displace too many others.
	largest = 8

	// mapBytes is what a map of int64 to int32 takes for an entry, and slack what is unused, on
	// average, in the map, in the ring and in the allocator's size classes.
	mapBytes = 26
	slack    = 34
	// Overhead is the size in bytes that an entry counts besides its key and value.
	Overhead = int64(unsafe.Sizeof(mvccpb.KeyValue{})+unsafe.Sizeof(slot{})) + mapBytes + slack
)

// Cache holds KeyValues by row ID. All methods may be called from any goroutine.
type Cache struct {
	shards []shard
	shift  uint
}

// Stats describes the cache's content and use since it was created. The shards are read one after
// the other.
type Stats struct {
	// Bytes is the memory of all keys and values, plus Overhead for each entry.
	Bytes   int64
	Entries int64
	// Hits and Misses count the calls of Get.
	Hits, Misses int64
}

// New returns a cache of at most maxBytes. With less than about a kilobyte it stores nothing, which
// is allowed.
func New(maxBytes int64) *Cache {
	n := 1
	for n < maxShards && maxBytes/int64(2*n) >= shardBytes {
		n *= 2
	}
	c := &Cache{shards: make([]shard, n), shift: uint(64 - bits.TrailingZeros(uint(n)))}
	for i := range c.shards {
		c.shards[i].max = maxBytes / int64(n)
		c.shards[i].where = make(map[int64]int32)
		c.shards[i].free, c.shards[i].hand = none, none
	}
	return c
}

// shard distributes the consecutive IDs by Fibonacci hashing.
func (c *Cache) shard(id int64) *shard {
	return &c.shards[uint64(id)*0x9e3779b97f4a7c15>>c.shift]
}

// Get returns the KeyValue of row id if it is in the cache. The caller must not change it.
func (c *Cache) Get(id int64) (*mvccpb.KeyValue, bool) {
	kv := c.shard(id).get(id)
	return kv, kv != nil
}

// Add adds kv as row id. kv must not be nil, and must never change again. Add ignores it if it
// takes more than an eighth of a shard, and may drop others.
func (c *Cache) Add(id int64, kv *mvccpb.KeyValue) {
	c.shard(id).add(id, kv)
}

// Remove removes row id if it is in the cache.
func (c *Cache) Remove(id int64) { c.shard(id).remove(id) }

// Stats returns the current numbers.
func (c *Cache) Stats() Stats {
	var sum Stats
	for i := range c.shards {
		s := c.shards[i].stats()
		sum.Bytes += s.Bytes
		sum.Entries += s.Entries
		sum.Hits += s.Hits
		sum.Misses += s.Misses
	}
	return sum
}
