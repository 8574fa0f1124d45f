// Package watch serves etcd's Watch API from the commits that one writer publishes.
//
// # How an event reaches a client
//
// The engine calls Publish with every durable commit. Publish keeps the commits in an in-memory
// ring and finds the watchers of each event's key, using a map for single keys and an interval tree
// for ranges. Watchers of the same span share the result. It then appends a reference to each
// watcher's pending list. Each stream has one sending goroutine, which takes everything pending and
// sends it in as few responses as the size limit allows. Publish never waits for a client.
//
// A watcher whose pending list is full drops the list and is *lagging*, as is one that starts in
// the past. The sending goroutine catches it up from the ring, in turns of limited size. Before a
// turn, it asks the Source's index for the next commit that matches the watcher. So 100,000 idle
// watches that resume after a failover scan no commits at all.
//
// A watcher that needs commits older than the ring waits for the sweep, a single goroutine that
// reads pages of history from the Source and serves all waiting watchers from each page. Once a
// lagging watcher has caught up, it joins the synced ones under the hub's lock. No commit can be
// published meanwhile, so there are no gaps or duplicates.
//
// A Source may be temporarily unavailable (ErrNotNow). The sweep, and streams that need a previous
// value, then wait and retry.
//
// Follow feeds the other node's replica, which gets all commits whole and in order. Its only state
// is a position: its goroutine reads from the ring, or from the Source for older commits, and
// sleeps until the next Publish.
//
// # Differences from etcd
//
// Responses, their order, reasons and header revisions match etcd's
// (server/etcdserver/api/v3rpc/watch.go and server/storage/mvcc/watchable_store.go), with these
// exceptions. To a client, each either looks like different timing or is an improvement.
//   - Everything pending for a watcher is sent in one response. The events of one revision are
//     never split, unless fragments are requested.
//   - While a watcher lags, the header of its events has the revision that it has reached. etcd
//     sends the current revision.
//   - A progress request while a watcher lags is answered, once, when that watcher has caught up.
//     etcd doesn't answer it.
//   - A watch that was canceled by compaction, but not yet by its client, doesn't delay the
//     stream's progress notifications.
//   - Events that were in flight when their watch was canceled aren't kept for the next watch with
//     that ID.
//   - A previous value that is in memory is sent even if its revision is compacted.
//   - A failed send, or a failure other than ErrNotNow to read history, closes the stream with an
//     error.
//
// # Locks
//
// Hub.mu is acquired before stream.mu. Neither is held while sending or reading from the Source.
package watch
