package observed

import "time"

// CheckError is why a check of the subject's machine has no result.
type CheckError struct{ Err string }

// NamedError is the error of one thing among several, such as an address or a pod.
type NamedError struct{ Name, Err string }

// StillStarting is a check whose component hasn't finished starting.
type StillStarting struct{}

// HungAgent is a server whose agent has stopped making decisions.
type HungAgent struct{ Server string }

// SilentUnit is a service of root whose last result has expired.
type SilentUnit struct{ Unit, Server string }

// VolatileState is a data directory that a reboot empties. Warning is from that member.
type VolatileState struct{ Warning string }

// FailingChannels are a member's alarm channels whose last delivery failed.
type FailingChannels struct {
	OnWitness bool
	Channels  []FailingChannel
}

// FailingChannel has a channel's Key in the configuration, and the name of its Target.
type FailingChannel struct {
	Key, Target, Err string
	Since            time.Time
}

// CrashingParts are the optional parts that a server has left out, or is retrying.
type CrashingParts struct {
	LeftOut  []LeftOutPart
	Retrying []string
	// OnlySuspected means that a crash couldn't be attributed to one part.
	OnlySuspected bool
	// StableAfter is how long a retry must last.
	StableAfter time.Duration
	HistoryFile string
	// Standby is set if the subject is the primary, and keeps that server from making full backups.
	Standby string
}

// LeftOutPart is an optional part that isn't running. RetryAt is zero once it has passed.
type LeftOutPart struct {
	Name    string
	RetryAt time.Time
}

// StaleClients are a server's etcd clients that haven't loaded the endpoint's current CAs.
type StaleClients struct {
	// Service is empty for clients that systemd doesn't know.
	Service string
	IsK3s   bool
	CAFile  string
	// LackNewCA is false if they only have to drop the old one.
	LackNewCA bool
}
