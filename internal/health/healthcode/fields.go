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
	// Afterwards is the step that still applies once the condition is over. DataDamaged has it.
	Afterwards health.Field[string] = "afterwards"

	// Suspends has the codes whose checks the subject doesn't run, and Runs the optional parts that it
	// still runs. A failing PartLeftOut has both.
	Suspends health.Field[[]health.Code] = "suspends"
	Runs     health.Field[[]string]      = "runs"
	// Crashed has the parts that are left out, or being retried. A failing PartLeftOut has it, except from 0.7.0.
	Crashed health.Field[[]string] = "crashed"
	// Defers has the codes whose alarms wait for the subject's update window. WindowMissed has them.
	Defers health.Field[[]string] = "defers"
	// Updates are those that the observer has the packages for, as DATABASE/EXTENSION@VERSION.
	// ExtensionOutdated has them.
	Updates health.Field[[]string] = "updates"

	// Restores are the latest restores of volumes, for closing alarms. PodsPinned has them, in any status.
	Restores health.Field[[]Restore] = "restores"
	// Recoveries are about the other server's applications. VolumeRecoveryUnready has them, in any status.
	// VolumeRecoveryLapsed has those that it is about.
	Recoveries health.Field[[]Recovery] = "recoveries"

	// Fate says in a few words what happens to a condition's applications. If they have different fates, the
	// condition has Plans instead.
	Fate  health.Field[string] = "fate"
	Plans health.Field[[]Plan] = "plans"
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
	// Running means that the recovery has begun. Percent is how much of it has been downloaded.
	Running bool `json:"running,omitempty"`
	Percent int  `json:"percent,omitempty"`
}

const (
	// RecoveryAfter is how long a server must be silent before a recovery. It allows for a crash with a slow boot.
	RecoveryAfter = 5 * time.Minute
	// RecoveryAfterReboot replaces it for a server that the update window has rebooted. Its boot may include a
	// file system check or a firmware update.
	RecoveryAfterReboot = 15 * time.Minute
)

// Plan is what happens to some applications that are down, and what the operator can do about it.
type Plan struct {
	// Applications are namespace/name.
	Applications []string `json:"applications"`
	Fate         string   `json:"fate"`
	// Waiting means that they return by themselves.
	Waiting bool `json:"waiting,omitempty"`
	// Do and Fallbacks are lines of the condition's remedy.
	Do        []string `json:"do,omitempty"`
	Fallbacks []string `json:"fallbacks,omitempty"`
	// Alone has the steps that bring back only one of the applications, by its name.
	Alone map[string][]string `json:"alone,omitempty"`
}
