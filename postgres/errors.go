package postgres

import (
	"errors"
)

// Errors that callers check for. Each comes wrapped with the operation's name and details.
var (
	// ErrNotRunning: the method needs a running postmaster, and this Server has none.
	ErrNotRunning = errors.New("postgresql is not running")
	// ErrRunning: the method needs a stopped PostgreSQL.
	ErrRunning = errors.New("postgresql is running")
	// ErrUnknownOutcome: the effect may have happened, or may happen later.
	ErrUnknownOutcome = errors.New("outcome unknown")
	// ErrDataIncomplete: the data directory is missing, partly created, partly rewound, or not the
	// one that was created here. Clone repairs it.
	ErrDataIncomplete = errors.New("the data directory is incomplete")
	// ErrSettings: PostgreSQL doesn't start with Config.Settings. The data is unaffected, so no
	// Clone is needed.
	ErrSettings = errors.New("PostgreSQL does not start with postgres.settings")
	// ErrInUse: another process, or another Server in this one, owns the data directory.
	ErrInUse = errors.New("another kineshim uses this directory")
	// ErrExists: InitDB found a data directory.
	ErrExists = errors.New("the data directory already exists")
	// ErrDiverged: this data directory holds WAL that is not part of the peer's history. Rewind or
	// Clone repairs it.
	ErrDiverged = errors.New("the local WAL is not part of the peer's history")
	// ErrWALRemoved: the peer no longer has the WAL that comes next here. Clone repairs it.
	ErrWALRemoved = errors.New("the peer has removed the WAL that is needed next")
	// ErrCloneIsSmaller: a rewind would transfer more than Clone, and wasn't begun.
	ErrCloneIsSmaller = errors.New("a clone transfers less than a rewind")
	// ErrWALMissing: WAL needed to reach consistency is neither on disk nor available from the
	// peer. Clone repairs it.
	ErrWALMissing = errors.New("WAL that recovery needs is missing")
	// ErrSnapshotPending: the data is consistent, but a standby accepts no sessions until it has seen the
	// end of a transaction, and its WAL ends before that. This happens after a checkpoint during a
	// transaction with more than 64 subtransactions. A standby then needs StartFollowing, and the
	// primary FinishRecovery.
	ErrSnapshotPending = errors.New("recovery waits for the end of a transaction with over 64 savepoints")
	// ErrCannotFollow: the peer answers, but a starting standby gets no WAL from it. Clone repairs it.
	ErrCannotFollow = errors.New("the other node's WAL doesn't continue this node's")
	// ErrNoRoom: the copy doesn't fit on the disk beside the old data directory.
	ErrNoRoom = errors.New("not enough free space for the copy")
	// ErrDuplicateKeys: a unique index of an application can't be rebuilt from its table.
	ErrDuplicateKeys = errors.New("the table has duplicate keys")
	// ErrNoPeer: the method needs the peer's server, which is unreachable.
	ErrNoPeer = errors.New("the other node's PostgreSQL does not answer")
	// ErrForeign: the peer's database comes from another initdb.
	ErrForeign = errors.New("the peer has another system identifier")
	// ErrPrograms: one of PostgreSQL's programs can't run because it or a library is missing, as
	// happens for a moment during a package upgrade, or because the machine is too busy. The data
	// is unaffected, so no Clone is needed.
	ErrPrograms = errors.New("PostgreSQL's programs cannot be run")
	// ErrNoResources: the machine lacks memory, disk space or something else that PostgreSQL needs.
	// After a failed start the data is unaffected, so no Clone is needed.
	ErrNoResources = errors.New("not enough memory, disk space or other resources for PostgreSQL")
	// ErrOtherMajor: the local or the peer's data is from a different major version than the
	// programs here.
	ErrOtherMajor = errors.New("another major version")
	// ErrNotStandby: the method needs a PostgreSQL in recovery.
	ErrNotStandby = errors.New("postgresql is not a standby")
	// ErrNotPrimary: the method needs a PostgreSQL that is not in recovery.
	ErrNotPrimary = errors.New("postgresql is not a primary")
	// ErrNotFrozen: Promote found a walreceiver, or a standby that still has an upstream.
	ErrNotFrozen = errors.New("the standby still receives WAL")
	// ErrLaterEpoch: the database has been served in a later epoch, or in this one by another node.
	ErrLaterEpoch = errors.New("the database was served in a later epoch, or in this one by the other node: " +
		"this node's cluster record is older than its data")
	// ErrSoloConnected: kineshim itself acknowledges commits, so nothing can be proved about the
	// standby.
	ErrSoloConnected = errors.New("commits are still acknowledged by kineshim itself")
	// ErrUnsafeSettings: a session would not wait for the standby.
	ErrUnsafeSettings = errors.New("with these settings commits would not wait for the standby")
)
