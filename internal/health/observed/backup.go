package observed

import "time"

// BackupFinding is a problem as a verification, the reader of the configuration or the other server has worded it.
type BackupFinding struct{ Text string }

// BackupFailure is work of the backup that keeps failing on a server. The code says which.
type BackupFailure struct{ Server, Err string }

// BackupLag is a backup that lacks the changes since a time. Err is the uploader's, if it has any.
type BackupLag struct {
	Since       time.Time
	Server, Err string
}

// BackupWithoutKey is a destination to which nothing can be written.
type BackupWithoutKey struct{}

// OverdueVerification has the time of the last verification, or else of the first snapshot.
type OverdueVerification struct{ Since time.Time }

// PendingBackup is a check of the backup that has no result yet. Both fields may be empty.
type PendingBackup struct {
	// Unloaded is the server that has no data to back up.
	Unloaded string
	Err      string
}

// UnusableDumps are those that don't load, or only in part.
type UnusableDumps struct{ Dumps []DumpProblem }

// DumpProblem has no Problem if the other server has tried the dump.
type DumpProblem struct{ Database, Problem string }

// BlockingDumps have yielded so often that they keep their locks.
type BlockingDumps struct {
	Databases []string
	Yields    int
}

// DivergedBackup has the names of the histories from before and after a rollback.
type DivergedBackup struct {
	At            time.Time
	Lost, Present string
}

// UnfinishedRecovery is what kineshim init --from is waiting for or restoring. The first field that is set counts.
type UnfinishedRecovery struct {
	AwaitsPromotion bool
	Errors          []string
	Database        string
	// Settings is the name of a section.
	Settings string
	Keys     int64
}
