package observed

import (
	"time"

	"kineshim/internal/health"
)

// Unreachable is a member that doesn't answer.
type Unreachable struct {
	Witness bool
	// RemoteAddress is the address of a remote witness.
	RemoteAddress string
	// WithSite means that a remote witness hears neither server, so nothing points to this machine.
	WithSite bool
	Dial     Dial
}

// Dial is the last connection from a member to the subject's Raft port.
type Dial struct {
	From, Address string
	// Failure is a dialfailure.Kind; "": none is known.
	Failure string
}

// CutLink is an unreachable member that the third one still reaches, and so needs no restart or replacement.
type CutLink struct{ Dial Dial }

// ShutDown is an unreachable server that has announced its shutdown.
type ShutDown struct {
	// Overdue means that a reboot would have finished by now.
	Overdue bool
}

// VoidServer is a server that was restored, copied or replaced, as the other one sees it.
type VoidServer struct{ Other string }

// OutOfCluster is a server that finds itself out of the cluster, and so can't know the datastore's state.
type OutOfCluster struct {
	Self, Other string
	// Disowned means that the others have renewed the CA without it. It can't verify them, so it only suspects
	// a replacement.
	Disowned bool
	Reasons  []string
}

// BothOutOfCluster means that both servers were restored or copied, so that neither can replace the other.
type BothOutOfCluster struct{ Reasons []string }

// WitnessOutOfCluster is a witness that doesn't vote in a cluster.
type WitnessOutOfCluster struct {
	// Void means that it was restored, copied or replaced. Otherwise, its voter has failed.
	Void   bool
	Reason string
}

// NotJoined is a member that was replaced, and whose new machine hasn't joined.
type NotJoined struct {
	Witness bool
	// RemoteAddress is the address of a remote witness.
	RemoteAddress string
}

// RefusedMember is a member that refuses the observer, or that the observer refuses.
type RefusedMember struct {
	// Reason usually advises a replacement, which needs a majority.
	Reason        string
	LacksMajority bool
}

// OutdatedMember is a member that no longer understands the cluster record.
type OutdatedMember struct{}

// RefusedVersion is a server that the other one refuses for its version.
type RefusedVersion struct {
	Server, Version string
	Serving         bool
}

// FullDisk is a member's disk that is nearly full.
type FullDisk struct{ Reason string }

// UnwritableDisk is a member's disk on which a write fails or hangs.
type UnwritableDisk struct{ Reason string }

// WitnessDisk is the disk of a witness that is read-only, or nearly full. In an unknown condition, it
// couldn't be measured.
type WitnessDisk struct {
	ReadOnly              bool
	FreeBytes, FreeInodes int64
}

// OverdueCertificates has the end of each of a server's certificates that should have been renewed, by name.
type OverdueCertificates struct{ Ends map[string]time.Time }

// OverdueWitnessCertificate is the certificate of a witness that should have been renewed.
type OverdueWitnessCertificate struct {
	Ends    time.Time
	Expired bool
}

// UnappliedSettings has a member's warnings about its configuration.
type UnappliedSettings struct{ Warnings []string }

// OverdueChecks are the checks that have had no result for too long.
type OverdueChecks struct{ Checks health.Report }
