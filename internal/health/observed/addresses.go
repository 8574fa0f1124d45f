package observed

// TroubledAddresses are a server's problems with the virtual addresses.
type TroubledAddresses struct {
	Problems, Hooks []NamedError
	// UnpluggedLink is an interface without a carrier.
	UnpluggedLink string
	// Unanswered has the addresses that the other server holds and doesn't answer for, if nothing else is wrong.
	Unanswered []string
}

// UnheldAddresses are the virtual addresses that a serving primary fails to take, and those that only the
// standby's configuration lists.
type UnheldAddresses struct{ NotTaken, NotListed []string }

// AbsentAddresses are those on which a member can't listen.
type AbsentAddresses struct {
	Absent []NamedError
	// Move is zero unless another member has seen a new address.
	Move MovedMember
}

// MovedMember is a member that connects from the IP address From, but is known at the host:port Known.
type MovedMember struct {
	From, Known string
	IsServer    bool
	// These are its addresses on the new host. A witness has only Raft.
	Raft, Peer, Postgres string
}
