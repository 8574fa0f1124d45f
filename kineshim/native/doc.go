// Package native is the default engine. It serves the etcd v3 API from kine's own table, with an
// in-memory index of all keys and group commits.
//
// One sequencer orders all writes, and everything else that must be ordered with them. Reads see
// only the committed revision. If the outcome of a commit is unknown, the index can't be trusted:
// the engine fails as a whole, and a new one takes over the table.
//
// This package loads the table, and starts and stops the parts:
//
//	keyspace     the keys in memory; reads and watches
//	sequencer    the order of writes, batches and commits
//	diskspace    free disk space and alarms
//	quota        the limit on the keys' memory
//	failure      whether and why the engine has failed
//	kv, lessor, access, compaction, maintenance, membership, snapshots, export
//	             the methods of etcd's API
//
// Package replica keeps a keyspace across engines and updates it while the node is the standby.
//
// To follow a write, read kv/put.go, or kv/txn.go and kv/txn_run.go, then package sequencer.
package native
