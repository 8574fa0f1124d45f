// Package pgupgrade creates a copy of the primary's databases under another major version of
// PostgreSQL, and keeps it up to date by logical replication until it takes over.
//
// A Successor is a separate database on the standby's machine: a data directory beside the node's
// own, with a server on its own socket. The node's standby keeps running, so failover stays armed.
// The package makes no decisions. The caller uses it in this order:
//
//	Check     what can't be copied, before anything is created
//	Fill      creates, resumes or repairs the copy; may be repeated at any time
//	Status    how far behind it is
//	Rehearse  starts it once the way the node's own server will
//	Compare   every row on both sides, as of one moment
//	Finish    once the primary has stopped serving: the remaining changes and a clean shutdown
//	Abandon   removes everything, here and on the primary
//
// Meanwhile, the relay in front of the primary's PostgreSQL must admit postgres.Superuser from this
// node, for every database (pgproxy.Config.Everywhere).
//
// # Taking over
//
//  1. Fill once more, so that Finish finds no changed definitions; Rehearse; Compare.
//  2. The primary closes its gate and terminates the applications' sessions.
//  3. Finish. Up to here, whatever fails, the primary keeps serving and nothing is lost.
//  4. The primary proposes the new system identifier (record.Migrate).
//  5. Here: stop the standby, pgserver.Server.Adopt, then start and promote as usual. Adopt must
//     come before anything that might clone, and is repeated after a crash while the record names
//     that database.
//
// The former primary keeps its data until it is cloned. Until then, only the record must change to
// go back; later, going back means the same procedure with the older version.
//
// # How a database is copied
//
// Each database gets a replication slot on the primary. PostgreSQL exports a snapshot of the moment
// at which the slot begins. pg_dump reads the schema and the rows as of that moment, and everything
// committed later comes through the slot. Sequences aren't replicated, so Finish sets them. Check
// refuses whatever else isn't replicated or could go wrong unnoticed.
//
// Definitions aren't replicated either. So Fill keeps a digest of pg_dump's output for them. If it
// changes later, Fill copies the database again, and Finish refuses.
//
// # Applications' code
//
// None of it runs as the superuser, on either side. The database's owner logs in to the copy to create
// its objects and load its rows (load.go), and owns the subscription (subscription.go). Compare reads
// with that role's privileges (queryAs). The superuser only creates what has no expressions, such as
// schemas, privileges and extensions. Extensions precede all functions and types in a dump.
//
// # What a crash leaves behind
//
//   - Here: a state file. It lists a database only if its copy is complete and being kept up to
//     date. The others are copied again.
//   - On the primary: publications and slots named kineshim_upgrade. A slot keeps WAL up to the
//     limit for all slots (postgres.slot_keep), and is useless after that. Clean removes them
//     without the Successor; a restart of the primary removes the slots. A kineshim from before
//     wal_level was logical can't start PostgreSQL on a data directory with such a slot.
//
// # What it costs the primary
//
// While a database is copied, reads and writes continue, but its old rows can't be vacuumed away. A
// statement that needs exclusive use of a table, such as ALTER or TRUNCATE, has to wait, and every
// session that needs that table waits behind it. The copy yields only if that happens in our own
// databases; see TerminateBlockers.
//
// A published table without a replica identity rejects UPDATE and DELETE; see AcceptBlockedUpdates.
// Giving it an identity would change the application's schema, and a crash could leave that behind.
//
// A copy belongs to one timeline of one primary. After a failover or a switchover, Fill starts
// again.
package pgupgrade
