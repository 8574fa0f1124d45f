package proto

// The values of LostWrites.Doubt. They are stored.
const (
	// DoubtNone means that a standby had received the changes, so the primary's disk has lost them.
	DoubtNone = ""
	// DoubtUnknown means that there may be no changes, or that an operator has forced a promotion.
	DoubtUnknown = "unknown"
	// DoubtInFlight means that a primary had committed the changes, and that its in-sync standby lacked
	// them. They were never acknowledged, unless the standby's disk has lost them.
	DoubtInFlight = "in_flight"
)
