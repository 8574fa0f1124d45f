package observed

// DamagedData is a server's copy with known damage.
type DamagedData struct {
	Finding string
	Disks   SuspectDisks
	Repair  Repair
}

// SuspectDisks may have caused damage. The name of a disk is empty if it is unknown.
type SuspectDisks struct {
	Own string
	// OtherServer is empty if the damage can't have come from there.
	OtherServer, Other string
}

// Repair is how the cluster gets good data again.
type Repair struct {
	Plan             RepairPlan
	Primary, Standby string
	// Err is why the last attempt failed.
	Err string
	// SlowCheck is the server whose check delays the repair; "": none.
	SlowCheck string

	// The rest is for the plans that may need an operator's choice.

	Retest      Retest
	StandbyCopy StandbyCopy
	Rebuild     Rebuild
	// Databases are those of RestoreDatabases. An empty name is unknown.
	Databases []string
	// StandbyMayHaveTables means that the servers' damaged tables may differ.
	StandbyMayHaveTables bool
	LastResort           LastResort
}

// RepairPlan is the case that a repair is in.
type RepairPlan int

const (
	// NoRepairPlan: the record names no primary.
	NoRepairPlan RepairPlan = iota
	// ReturnIntactPrimary: the standby is damaged, and the primary is unreachable.
	ReturnIntactPrimary
	// NoIntactCopy: the primary is damaged, and the standby doesn't take over.
	NoIntactCopy

	// In these, the primary's copy replaces the standby's.

	AwaitClone
	ClonesWereDamaged
	CloneLacksSpace
	CloneFailed
	SourceReindexFailed
	SourceUnverified
	CloneRejoinFailed

	// In these, the standby has the better copy.

	AwaitHandover
	HandoverNeedsWitness
	HandoverAtLimit
	HandoverPaused
)

// Retest is how a finding can be withdrawn.
type Retest int

const (
	NoRetest Retest = iota
	// RepeatCheck is shimctl verify, and ScrubAgain is shimctl serve --accept-loss.
	RepeatCheck
	ScrubAgain
)

// StandbyCopy is what a standby offers a damaged primary.
type StandbyCopy int

const (
	CopyUnreachable StandbyCopy = iota
	CopyDamaged
	CopyComplete
	CopyIncomplete
)

// Rebuild is how damaged data is replaced without an intact copy.
type Rebuild int

const (
	RebuildCluster Rebuild = iota
	// RebuildClusterOrServe also allows serving the keys that are still readable.
	RebuildClusterOrServe
	RestoreKeys
	RestoreDatabases
	RecreateTemplate
)

// RepairedData is a recent finding whose data was replaced from OtherServer, or that was withdrawn. The
// condition's At says when.
type RepairedData struct {
	Finding, OtherServer string
	Withdrawn            bool
	Disks                SuspectDisks
}

// DataSetAside has the old data directories that a server has kept.
type DataSetAside struct{ Paths []string }

// UnverifiedData is a copy without a recent scrub. ScrubRemedy is set if a scrub needs an operator to finish.
type UnverifiedData struct{ ScrubErr, ScrubRemedy string }

// UncheckedData is a copy that can't be checked while its PostgreSQL has this Role.
type UncheckedData struct{ Role string }
