package proto

// The values of VerifyResponse.Result.
const (
	VerifyIntact  = "intact"
	VerifyDamaged = "damaged"
	VerifyUnknown = "unknown"
)

// The values of Integrity.RepairObstacle.
const (
	// RepairChecking ends by itself.
	RepairChecking = "checking"

	// On the standby.
	RepairNoSpace     = "no_space"
	RepairCloneFailed = "clone_failed"
	RepairGaveUp      = "gave_up"

	// On the primary.
	RepairReindexFailed = "reindex_failed"
	RepairUnverified    = "unverified"
	// RepairHandoverLimit means that the primary's own copy is the damaged one, and that it has used
	// its automatic switchover of the day.
	RepairHandoverLimit = "handover_limit"
)
