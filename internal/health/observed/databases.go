package observed

import "time"

// MemoryKill is a PostgreSQL process that the kernel has killed. Database is "" unless it ran an application's query.
type MemoryKill struct {
	PID               int
	Database, LogPath string
}

// SharedResource is something in PostgreSQL that one database can use up for all. The value is its name.
type SharedResource string

const (
	LockTable          SharedResource = "lock table"
	PredicateLockTable SharedResource = "table of predicate locks"
	NotifyQueue        SharedResource = "notification queue"
)

// Offenders are the databases that were disconnected or refused. The code says which.
type Offenders struct{ Databases []Offender }

// Offender is a database's latest series of offenses.
type Offender struct {
	Database string
	Count    int
	// Filled, At and Refusal are those of the last offense.
	Filled  SharedResource
	At      time.Time
	Refusal time.Duration
}

// BulkWrite is a statement that writes faster than the standby can store.
type BulkWrite struct {
	BacklogBytes      int64
	PID               int
	Command, Database string
}

// MissingPackages are what a server lacks for its databases.
type MissingPackages struct {
	// Errors are from the search for locales and extensions.
	Errors []string
	// Locales has PostgreSQL's refusals of sessions, and Libraries the names of those that it couldn't preload.
	Locales, Libraries []DatabaseNeed
}

// DatabaseNeed is something that a database lacks.
type DatabaseNeed struct{ Database, What string }

// ExtensionUpdates has NAME@VERSION for each update that both servers have, by database.
type ExtensionUpdates struct{ ByDatabase map[string][]string }

// LowSpace is why applications' databases are read-only.
type LowSpace struct {
	Shortages []Shortage
	Disks     []DiskUse
	Databases []DatabaseSize
	// WorthShrinking means that the databases have a fair part of the missing space.
	WorthShrinking bool
}

// Shortage has what a server's disk lacks, from package disk.
type Shortage struct{ Server, Lack string }

// DiskUse is what fills a server's disk. The standby's WALBytes are 0, and part of its OtherBytes.
type DiskUse struct {
	Server                                              string
	DatabaseBytes, DatastoreBytes, WALBytes, OtherBytes int64
	// RetainedBytes of the WAL are kept for the standby or an upgrade.
	RetainedBytes int64
}

// DatabaseSize is a database that is large, or that has written during a shortage.
type DatabaseSize struct {
	Name  string
	Bytes int64
	// Filled is PostgreSQL's directory that kept growing while the database was active.
	Filled              string
	Refused, WasWriting bool
}

// OutdatedIndexes are those that don't match a server's sort order.
type OutdatedIndexes struct{ Databases []Reindexing }

// Reindexing is the state of one database's outdated indexes.
type Reindexing struct {
	Database string
	Stage    ReindexStage
	// Progress is "" until the rebuild starts.
	Progress string
	// Err is why it has failed. Remedy is set if the error came with one, and NoSpace if the disk was full.
	Err, Remedy string
	NoSpace     bool
}

// ReindexStage says who rebuilds the indexes, and what that means for clients.
type ReindexStage int

const (
	ReindexOnPrimary ReindexStage = iota
	ReindexAfterTakeover
	ReindexFailed
	ReindexWhileServing
	ReindexWhileRefusing
)
