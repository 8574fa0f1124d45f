// Package mvcc is the index of all keys in memory: for every key its revisions, with row ID, create
// revision, version, lease and size, but no values. It is pure: no I/O, no goroutine, no clock.
//
// # Numbers
//
// Every change is one row of the table. Row IDs ascend strictly. Changes also have revisions (Mod),
// which ascend too, and all changes of one transaction share one. At a revision, a key has the
// state of its last change in it: etcd refuses most transactions that change a key twice, but not
// all. Clients know only revisions, and the table is read by row ID. The Index maps between the two
// (Item.ID, LastID).
//
// # Concurrency
//
// One writer at a time appends: first the loader, then an engine's sequencer or the replica. It
// appends changes before they are durable, so the head is ahead of what clients may see. Head,
// AscendHead, HeadRevision and HeadID read the head and are meant for the writer. All other callers
// read "at" a revision between the compacted and the committed one, and always gets the same
// result, whatever is appended meanwhile. Rollback removes changes that didn't become durable, all
// of which come after the committed revision.
//
// All methods may be called from any goroutine at any time, except that Append, Advance and
// Rollback need a single writer. One RWMutex guards the Index. It is never held while a caller's
// function runs, and only for a limited number of keys at a time: a long Ascend, Garbage, Prune or
// Rollback releases it in between.
//
// # Compaction
//
// A row is garbage at a revision if no read at that revision or later needs it, nor a watch that
// starts there. A key's garbage is always its oldest rows: those that a newer row at or before the
// revision has replaced, and tombstones before it. The engine compacts in this order:
//
//  1. It makes the compacted revision durable and visible, so that no new read below it begins, and
//     waits for older reads that need the rows.
//  2. Garbage(rev) yields the rows, and since when they are garbage. The engine deletes them from the
//     table in that order, so that a key's older rows are deleted before its tombstone. After a crash in between,
//     the rest is garbage again at the next load.
//  3. Prune removes the deleted rows from the Index. Compacted(rev) drops the row IDs of revisions
//     below rev-1.
//
// Prune must not run while reads at an older revision are still in progress; the Index doesn't
// track them.
//
// # Structure
//
// The Index is a B+tree with 64 keys per leaf. For each key, a leaf holds the newest change inline,
// and a pointer to older ones if there are any. Inner nodes count the keys below each child, and
// those of them that exist at the head; a mask in each leaf says which of its keys exist. So
// counting the keys in any span takes two descents, however many there are. Count at an older
// revision starts from that number and subtracts what has happened since, from a size-limited log
// of recent creations and deletions.
//
// A million keys of 60 bytes with one revision each take about 160 MB of heap, 64 MB of it for the
// keys themselves. An older revision takes 60 to 80 bytes. Size estimates the total.
package mvcc
