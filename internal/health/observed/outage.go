package observed

// Outage is a cluster without a serving primary, as the server Self sees it.
type Outage struct {
	Self, Other, Witness string
	// Primary is "" if Self has no cluster record.
	Primary, Standby string
	// Uninitialized means that Self has no data either.
	Uninitialized bool
	Reasons       []string

	SafeStep SafeStep
	// Refused is the server of UpgradeServer.
	Refused    RefusedVersion
	LastResort LastResort
}

// SafeStep is how an outage ends without a loss.
type SafeStep int

const (
	// AwaitPrimary: a failover or a start will follow.
	AwaitPrimary SafeStep = iota
	AwaitElection
	UpgradeServer
	// NoSafeStep: there is no majority, and no member can return.
	NoSafeStep

	// These regain a majority.
	StartNewCluster
	ReturnWitness
	ReturnOther
	ReturnOtherFirst
	ReturnEither

	// These regain a primary.
	FixSoloPrimary
	ReturnSoloPrimary
	ReturnPrimaryForTransaction
	ReturnPrimaryOrAwaitCheck
	ReturnPrimaryOrResume
)

// LastResort is the least destructive way to serve again without the safe step. The zero value is none.
type LastResort struct {
	Kind LastResortKind
	// Lost is the server that is given up, and Survivor the one that serves instead.
	Lost, Survivor string
	// AlsoLost is a second member that is given up; "": none.
	AlsoLost string
	// DownWitness must return before ReplacePrimary; "": the witness is reachable.
	DownWitness string
}

// LastResortKind is the command of a last resort.
type LastResortKind int

const (
	NoLastResort LastResortKind = iota
	ServeAlone
	// PromoteByForce replaces a primary that is unreachable, and ReplacePrimary one that is running.
	PromoteByForce
	ReplacePrimary
	RecoverFromBackup
)

// LocalOutage is a server that reaches only the witness, which hears the other server. Its record may be out
// of date, so only the other server's status shows who is in sync.
type LocalOutage struct {
	Self, Other string
	Reasons     []string
}

// InferredOutage is an outage that a witness infers from Raft.
type InferredOutage struct {
	Primary, Standby string
	// Running are the servers that may be running.
	Running []string
	// Apart has why a member takes no part, by name.
	Apart map[string]string
}

// UnreachableSite is a remote witness that hears no server. To it, a lost uplink and a power cut look the same.
type UnreachableSite struct {
	Witness string
	// Apart has why a member takes no part, by name.
	Apart map[string]string
}

// WitnessWithoutRecord is a witness that has not heard from the cluster yet.
type WitnessWithoutRecord struct{}
