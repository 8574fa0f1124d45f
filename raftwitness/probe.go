package raftwitness

// Probe is the latest result of testing whether a voter's vote can be counted on.
type Probe struct {
	// Reachable: the voter answered recently.
	Reachable bool
	// Problem is why its vote can't be counted on, as a clause with the cause and the remedy, such
	// as "its disk is not writable: ...". It is "" if the vote can be counted on.
	Problem string
	// Warning is a fault that doesn't prevent a failover now, as a clause of the same form.
	Warning string
}
