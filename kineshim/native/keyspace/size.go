package keyspace

import "kineshim/kineshim/mvcc"

// LeaseBytes is about what a key lease takes in memory, without its keys.
const LeaseBytes = 176

// Size estimates the memory that grows with the data: the index, and the key leases. The cache and
// the watches have limits of their own.
func (k *Keyspace) Size() mvcc.Size {
	size := k.Index.Size()
	size.Keys += int64(k.Leases.Count()) * LeaseBytes
	return size
}
