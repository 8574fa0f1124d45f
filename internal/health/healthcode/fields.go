package healthcode

import (
	"time"

	"kineshim/internal/health"
)

// Other members and the views act on these fields. Their names are released.
const (
	// SiteUnreachable means that a remote witness hears no server, although they may be serving.
	// DatastoreUnavailable has it.
	SiteUnreachable health.Field[bool] = "siteUnreachable"
	// CallsFrom is the IP address of a subject that has moved. MemberUnreachable has it.
	CallsFrom health.Field[string] = "callsFrom"
	// NoCarrier means that the link of a virtual address is down on the subject. AddressTrouble has it.
	NoCarrier health.Field[bool] = "noCarrier"
	// Needs says what puts the subject's settings into effect. A failing SettingsUnapplied has it, except
	// from 0.7.0.
	Needs health.Field[Need] = "needs"

	// Suspends has the codes whose checks the subject doesn't run, and Runs the optional parts that it
	// still runs. A failing PartLeftOut has both.
	Suspends health.Field[[]health.Code] = "suspends"
	Runs     health.Field[[]string]      = "runs"
	// Defers has the codes whose alarms wait for the subject's update window. WindowMissed has them.
	Defers health.Field[[]string] = "defers"
	// Updates are those that the observer has the packages for, as DATABASE/EXTENSION@VERSION.
	// ExtensionOutdated has them.
	Updates health.Field[[]string] = "updates"

	// Restores are the latest restores of volumes, for closing alarms. PodsPinned has them, in any status.
	Restores health.Field[[]Restore] = "restores"
	// Recoveries are about the other server's applications. VolumeRecoveryUnready has them, in any status.
	// VolumeRecoveryLapsed has those that it is about.
	// PodsPinned has marks there until it is collected: see appstatus.AskingForRecovery.
	Recoveries health.Field[[]Recovery] = "recoveries"
)

// Need is the value of Needs.
type Need string

const (
	NeedsRestart Need = "restart"
	// NeedsOperator means that a restart of kineshim isn't enough.
	NeedsOperator Need = "operator"
)

// IsSiteUnreachable reports whether a report is from a remote witness that hears no server.
func IsSiteUnreachable(r health.Report) bool {
	return r.Get(health.DatastoreUnavailable, "").Get(SiteUnreachable)
}

// MaxRestores limits Restores.
const MaxRestores = 20

// Restore says that an operator has replaced a volume's files.
type Restore struct {
	// Claim is namespace/name.
	Claim string    `json:"claim"`
	At    time.Time `json:"at"`
	// BackupAt is the time of the restored backup. It is zero if none was used.
	BackupAt time.Time `json:"backupAt,omitzero"`
	// Released means that the claim has left its files behind on another server.
	Released bool `json:"released,omitempty"`
}

// Recovery says whether a server would restore an application by itself, if the other one were lost.
type Recovery struct {
	// Application is namespace/name.
	Application string `json:"application"`
	// Obstacle is why it wouldn't; "": it would.
	Obstacle string `json:"obstacle,omitempty"`
	// AfterReboot means that the update window has rebooted its server, which gets longer to return.
	AfterReboot bool `json:"afterReboot,omitempty"`
	// Remark says how the recovered application would be incomplete or inconsistent. It prevents nothing.
	Remark string `json:"remark,omitempty"`
}
