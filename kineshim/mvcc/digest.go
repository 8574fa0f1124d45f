package mvcc

import (
	"encoding/binary"

	"github.com/cespare/xxhash/v2"
)

// hash is an existing key's share of the digest. Digests are stored, so it must never change. It
// leaves out the create revision: for plain kine's rows, that depends on which are compacted.
func hash(i Item) uint64 {
	var b [40]byte
	for n, v := range [...]uint64{
		xxhash.Sum64String(i.Key), uint64(i.ID), uint64(i.Mod), uint64(i.Version), uint64(i.Lease),
	} {
		binary.BigEndian.PutUint64(b[8*n:], v)
	}
	return xxhash.Sum64(b[:])
}

// hash is 0 for a tombstone.
func (r *revision) hash(key string) uint64 {
	if r.dead() {
		return 0
	}
	return hash(r.item(key))
}

// Digest returns the sum of the hashes of all keys that exist at the head. Compaction doesn't change
// it. For the writer.
func (x *Index) Digest() uint64 {
	x.mu.RLock()
	defer x.mu.RUnlock()
	return x.digest
}

// DigestAt is Digest at a revision. Unless that is the head, it visits every key.
func (x *Index) DigestAt(at int64) (sum uint64) {
	x.mu.RLock()
	head, digest := x.headRev, x.digest
	x.mu.RUnlock()
	if at >= head {
		return digest
	}
	x.Ascend(Span{Open: true}, at, func(i Item) bool {
		sum += hash(i)
		return true
	})
	return sum
}
