package kinetable

import (
	"fmt"
	"time"

	"kineshim/internal/damage"
	"kineshim/kineshim/kinetable/rowname"
)

// ErrMissing matches every *MissingError: a requested row isn't in the table.
var ErrMissing = damage.Mismatch("the row is not in the table")

// MissingError names the first row that Values didn't find.
type MissingError struct{ ID int64 }

// Error names the row.
func (e *MissingError) Error() string { return fmt.Sprintf("row %d: %v", e.ID, ErrMissing) }

// Unwrap returns ErrMissing.
func (e *MissingError) Unwrap() error { return ErrMissing }

// Row is one change to write: a row of kine's table in a client's terms. The package translates
// what kine stores differently, such as Kubernetes' compact_rev_key and keys that don't fit into
// the name column.
type Row struct {
	ID       int64 // unique; ascending within a batch and over all batches
	Revision int64 // <= ID
	Key      string
	// Created: the key didn't exist. Deleted: the row is a tombstone. Neither: an update.
	Created, Deleted bool
	// CreateRevision and CreateID are those of the row that created the key. As in kine, they
	// aren't stored in rows that create or delete a key.
	CreateRevision, CreateID int64
	// PrevID is the row that this one replaces; for a created key, its last tombstone, or 0.
	PrevID int64
	// TTL is the lease's TTL in seconds, for kine, limited to what its column can hold. Lease is the
	// lease's ID; 0 means none.
	TTL, Version, Lease int64
	// Value isn't stored for a deleted row, nor OldValue for a created one. Empty is the same as
	// nil.
	Value, OldValue []byte
	// FetchOld: PostgreSQL must fetch OldValue. It is the value of row PrevID, which is earlier in
	// this batch or was written by an earlier one.
	FetchOld bool
	// OmitOld stores a tombstone without the deleted value, which stays in row PrevID until both are
	// compacted. It is for a disk that has no space for the copy.
	OmitOld bool
	// Attempt is the ID of the client's attempt at the write, for FindAttempt; 0 means none. Replace
	// doesn't store it.
	Attempt int64
}

// LoadedRow is a row of the table without its values.
type LoadedRow struct {
	ID, Revision     int64
	Key              string
	Created, Deleted bool
	// OldOmitted: the row is a tombstone without the deleted value; see Row.OmitOld.
	OldOmitted bool
	// CreateRevision and CreateID are 0 in rows that create or delete a key, and where they aren't
	// known.
	CreateRevision, CreateID int64
	PrevID                   int64
	// Version is 0 in tombstones and where it isn't known, which includes most rows that kine
	// wrote.
	Version int64
	// Lease is 0 in rows that kine wrote with a TTL. Adopt gives them one.
	Lease int64
	TTL   int64 // seconds
	Size  int64 // of the value, in bytes
}

// HistoryRow is a row with its values. An empty value is nil. So is OldValue in rows that create a
// key, and with OldOmitted.
type HistoryRow struct {
	LoadedRow
	Value, OldValue []byte
}

// RowSize is a row's key, and the length of its value in bytes.
type RowSize struct {
	ID    int64
	Key   string
	Bytes int
}

// LeaseRow is a stored lease.
type LeaseRow struct {
	ID, TTL int64         // TTL in seconds
	Expires time.Duration // on the lease clock; stored in milliseconds, rounded up
}

// Batch is the content of one transaction.
type Batch struct {
	Rows []Row
	// Compact is the new compacted revision as plain kine will see it after the last Sweep for it:
	// the ID of the revision's last row, or, if it has no rows, any ID before the next revision's
	// first. 0 leaves it unchanged. CompactRevision is the revision itself.
	Compact, CompactRevision int64
	// Leases are added or replaced. If two have the same ID, the last one counts. Revoked leases
	// are removed first, so an ID in both lists stays.
	Leases  []LeaseRow
	Revoked []int64
	// LeaseClock is stored in milliseconds, rounded down, unless it is 0. The stored clock never
	// decreases.
	LeaseClock time.Duration
	// Access replaces the stored access control; nil leaves it unchanged. This package doesn't
	// interpret it.
	Access []byte
	// Digest is the caller's digest of all keys after the batch; see KeepDigests.
	Digest uint64
}

// Meta is what Load returns besides the rows, and what Replace stores besides them.
type Meta struct {
	// LastID and Revision are those of the newest change, even if its row is compacted. New IDs and
	// revisions continue from here.
	LastID, Revision int64
	Compacted        int64 // the compacted revision
	Untouched        bool  // nothing was ever compacted; only set by Load
	LeaseClock       time.Duration
	Leases           []LeaseRow // in any order
	Access           []byte     // from the last Batch that had one, or nil, with which Replace keeps it
	Digest           Digest     // only set by loads
}

// VersionFix is a version for an update that kine wrote.
type VersionFix struct{ ID, Version int64 }

// LeaseFix is a lease for a row that kine wrote with a TTL. ID is the row's.
type LeaseFix struct{ ID, Lease int64 }

// DecodeVersion splits the "version|value" that kine stores for the key compact_rev_key.
func DecodeVersion(stored []byte) (version int64, value []byte) { return rowname.DecodeVersion(stored) }
