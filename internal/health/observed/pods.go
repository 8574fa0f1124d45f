package observed

import "time"

// NoKubernetes is a server whose requests to its Kubernetes API fail.
type NoKubernetes struct {
	Error string
	// Refused means that its credentials aren't accepted, and Down that no request succeeds.
	Refused, Down bool
	// Starting means that k3s is known to be starting.
	Starting bool
}

// UnreadyNode is a server whose Node isn't Ready.
type UnreadyNode struct{ Starting bool }

// Maintenance is a server that is in maintenance, or was until the other one was lost.
type Maintenance struct{ Lifted bool }

// Unschedulable is a server that couldn't take the other one's pods.
type Unschedulable struct {
	Reason UnschedulableReason
	// Node is the name of its Node.
	Node string
	// Repelled are the workloads that its Taints keep away.
	Repelled, Taints []string
}

// UnschedulableReason says what is wrong with a server's Node.
type UnschedulableReason int

const (
	// NodeUnavailable means that it isn't Ready, or is in maintenance. Other checks report those.
	NodeUnavailable UnschedulableReason = iota
	NodeMissing
	NodeCordoned
	NodeTainted

	// The reasons below end by themselves.

	// NodeNotRegistered means that it is missing while k3s starts.
	NodeNotRegistered
	NodeFromEarlierBoot
	NodeCordonedForShutdown
	NodeMarkedLost
)

// EndsByItself reports whether the server is on its way back.
func (r UnschedulableReason) EndsByItself() bool { return r >= NodeNotRegistered }

// AddressOnUnreadyNode is a virtual address on a server whose Node isn't Ready.
type AddressOnUnreadyNode struct {
	Server string
	// Starting means that its k3s is starting.
	Starting bool
	// Alternative is the other server, if that can run pods.
	Alternative string
}

// PowerCut is a server that kineshim has switched off, and that isn't back.
type PowerCut struct {
	// By is the server that controls its power switch.
	By         string
	SwitchedOn bool
}

// SingleCopies are the Longhorn volumes that have one good copy.
type SingleCopies struct{ Copies []Copies }

// Copies are the volumes of which a Node has the only good copy.
type Copies struct {
	Node    string
	Volumes []string
}

// StartingPods are the workloads of a server that has just returned.
type StartingPods struct{ Workloads []string }

// PodOutage is what the conditions about applications that are down have in common.
type PodOutage struct {
	// Workloads have no ready pod. Each has its kind, as in "Deployment shop/till".
	Workloads []string
	Down      []DownServer
	// Survivor could take over the only server that is down; "": there is none.
	Survivor string
}

// DownServer can't run pods.
type DownServer struct {
	Name string
	// Silent means that its machine doesn't answer. Expected means that it has announced that, and isn't overdue.
	Silent, Expected bool
	// Starting means that it answers, and that its k3s is starting.
	Starting bool
}

// WaitingPods could run on the other server, but haven't been moved.
type WaitingPods struct {
	PodOutage
	// WillMove means that they need no operator. With HeldOff, they move when the hold-off ends.
	WillMove, HeldOff  bool
	Paused, NeedsProof bool
	// Doubt is why the server doesn't count as lost, and Spared why its power is left on.
	Doubt, Spared, SwitchError string
}

// PendingPods have replacements that aren't ready.
type PendingPods struct {
	PodOutage
	// InMaintenance is a server that is up, but takes no pods.
	InMaintenance string
	Moves         []FailedMove
}

// FailedMove is a move of volumes that has left an application down.
type FailedMove struct {
	Application, Claim string
	From, To           MoveEnd
	Finished           bool
}

// MoveEnd is the source or the target of a move.
type MoveEnd struct {
	Server              string
	Down, InMaintenance bool
}

// PinnedPods can only run on a server that is down.
type PinnedPods struct {
	PodOutage
	Applications []PinnedApplication
	Now          time.Time

	// The fields below are about a silent server.

	// Off means that there is proof that it is off, and Stopped that its kineshim has announced its stop.
	Off, Stopped, Paused bool
	// The witness has confirmed its silence since ConfirmedSince. Nothing moves before HoldOffEnds.
	SilentSince, ConfirmedSince, HoldOffEnds time.Time
}

// PinnedApplication is one of those.
type PinnedApplication struct {
	// Name is namespace/name.
	Name   string
	Claims []PinnedClaim
	// AlsoPinnedBy is what would still pin it if its claims moved; "": nothing.
	AlsoPinnedBy string
	// OptedIn means that it has asked for automatic recovery.
	OptedIn bool
}

// PinnedClaim is a claim whose files are on that server.
type PinnedClaim struct {
	// Ref is namespace/name.
	Ref      string
	BackupAt time.Time
	// Empty means that it has never had files.
	BackupUnknown, Empty, Excluded bool
}

// LacksBackup reports whether a restore is known to refuse the claim.
func (c PinnedClaim) LacksBackup() bool {
	return c.Excluded || (c.BackupAt.IsZero() && !c.BackupUnknown && !c.Empty)
}
