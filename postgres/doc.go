// Package postgres defines the types, names and errors for managing one PostgreSQL data directory
// and its server. The packages below it implement the steps of a failover: start as a standby,
// follow, freeze, promote, prove that commits wait for the standby, stop, clone, rewind. Package
// pgserver assembles them.
//
// These packages make no decisions. The caller decides the order of the calls, and no call has
// effects after it has returned. A method's guarantees hold when it returns nil. An error means not
// done, except ErrUnknownOutcome.
//
// # Assumptions
//
//   - One kineshim process owns the data directory. Processes that a dead kineshim left behind are
//     killed before a start.
//   - PostgreSQL is version 14 to 18, created by InitDB or Clone: data checksums on, the role names
//     of this package.
//   - DataDir and its siblings, such as DataDir.new, are on one file system, which keeps what fsync has
//     acknowledged.
//
// # Who can connect
//
// PostgreSQL listens on its socket only. It counts clients that haven't authenticated yet among its
// connections. Anyone who could reach it over the network could therefore exhaust them and lock
// kineshim out. The caller relays the peer's connections to the socket.
//
// # What a crash leaves behind
//
//   - PostgreSQL dies with this process: the kernel sends the postmaster SIGQUIT when the thread
//     that forked it exits.
//   - data.json records whether DataDir is complete. It is marked incomplete from before the first
//     destructive step until after the last one.
//   - promotion.json records which epoch began the timeline that the data directory is on, and
//     whether a recovery was finished since. It is written before either writes WAL.
//   - DataDir.new and DataDir.old are leftovers of a clone; the next one removes them.
//   - DataDir.previous is the data that a clone has replaced. Only DiscardPrevious removes it, or a
//     clone that needs its space.
//
// # Why no commit can skip the standby
//
// synchronous_standby_names is a constant on the postmaster's command line, so neither a reload nor
// ALTER SYSTEM can change it: a commit waits until the standby or kineshim itself (ConnectSolo) has
// acknowledged it. To stop acknowledging, kineshim disconnects. That needs no reload, which would
// leave a window in which the checkpointer has not published the new names yet.
//
// A waiting commit is never canceled, because PostgreSQL would make it visible. So none of
// kineshim's sessions can send a cancel request, and a primary is only ever stopped by an immediate
// shutdown.
package postgres
