// Package valuecache keeps the KeyValues of recently used rows in memory, up to a size in bytes.
//
// A row never changes, so an entry is never stale. Remove only frees the memory of rows that were
// replaced or deleted. The cache may drop any entry at any time.
//
// The KeyValues are shared: the cache, its callers and any code that they pass a KeyValue to must
// never change one, nor the bytes of its key and value.
//
// It is divided into shards by row ID, each with a lock of its own and an equal part of the bytes.
// Each shard is a CLOCK: a ring of entries with one bit each that a Get sets. When space is needed,
// a hand sweeps the ring, clears the bits that are set and drops the entries whose bit is not. So a
// Get takes a read lock and writes nothing to an entry that was used recently, and rows that are
// read once, for example by a full list, are evicted before those that are read repeatedly.
package valuecache
