package health

import (
	"cmp"
	"slices"
	"time"
)

// Code names a check. Codes are released: scripts and alerts depend on them.
type Code string

const (
	DatastoreUnavailable Code = "datastore_unavailable"
	WritesStalled        Code = "writes_stalled"
	FailoverNotArmed     Code = "failover_not_armed"
	FailoverPaused       Code = "failover_paused"
	TakeoverBlocked      Code = "takeover_blocked"
	MemberUnreachable    Code = "member_unreachable"
	MemberExcluded       Code = "member_excluded"
	MemberOutdated       Code = "member_outdated"
	PostgresNotReady     Code = "postgres_not_ready"
	BulkWrite            Code = "bulk_write"
	AgentStalled         Code = "agent_stalled"

	DiskTrouble         Code = "disk_trouble"
	DataDamaged         Code = "data_damaged"
	DataSetAside        Code = "data_set_aside"
	DataRepaired        Code = "data_repaired"
	DataUnverified      Code = "data_unverified"
	WritesLost          Code = "writes_lost"
	CollationChanged    Code = "collation_changed"
	AddressNotHeld      Code = "address_not_held"
	AddressTrouble      Code = "address_trouble"
	ListenAddressAbsent Code = "listen_address_absent"
	CertificateExpiring Code = "certificate_expiring"
	VoterVolatile       Code = "voter_volatile"
	SettingsUnapplied   Code = "settings_unapplied"
	RecoveryIncomplete  Code = "recovery_incomplete"
	AlarmsFailing       Code = "alarms_failing"

	BackupBehind        Code = "backup_behind"
	BackupDamaged       Code = "backup_damaged"
	BackupUnverified    Code = "backup_unverified"
	BackupConfigFailing Code = "backup_config_failing"
	BackupDumpFailing   Code = "backup_dump_failing"
	BackupDumpUnusable  Code = "backup_dump_unusable"
	BackupDumpBlocking  Code = "backup_dump_blocking"
	BackupIncomplete    Code = "backup_incomplete"
	BackupOneServer     Code = "backup_one_server"
	BackupDiverged      Code = "backup_diverged"

	CheckUnknown Code = "check_unknown"
)

// Scope says which subjects a check has.
type Scope int

const (
	// Occasional conditions aren't part of every report.
	Occasional Scope = iota
	Cluster
	EachServer
	EachMember
)

// Check describes a code.
type Check struct {
	Code   Code
	Scope  Scope
	Impact Impact
	// Alarm is the kind of alarm that it causes; "": none.
	Alarm string
	// Grace is how long it may fail before that needs an operator.
	Grace time.Duration
	// Explains means that it is a possible root cause of an outage, or of failover not being armed.
	Explains bool
	// ImpliedBy are the checks whose failure, for the same subject or the cluster, makes this one a symptom.
	ImpliedBy []Code
	// Mutual means that it depends on the other server too, so ImpliedBy applies whichever server fails.
	Mutual bool
	// Unit is the systemd service that runs it as root, and submits its results; "": the daemon runs it.
	Unit string
	// Meaning and Remedy are its entry in docs/recover/troubleshooting.md, and in shimctl explain.
	Meaning, Remedy string
}

// Check returns the code's row, which must not be modified. That of an unknown code is empty.
func (c Code) Check() *Check { return cmp.Or(byCode[c], &noCheck) }

var (
	noCheck Check
	byCode  = func() map[Code]*Check {
		all := map[Code]*Check{}
		for i := range Checks {
			all[Checks[i].Code] = &Checks[i]
		}
		return all
	}()
)

const (
	// reboot allows for a machine's restart.
	reboot = 5 * time.Minute
	// failover allows for a failover, and for a power switch.
	failover = 20 * time.Second
)

// Checks is the table of all checks. Reports list conditions of the same impact in this order.
var Checks = slices.Concat(splitChecks, datastoreChecks, memoryChecks, isolationChecks,
	podChecks, takeoverChecks, upkeepChecks, volumeChecks, restartChecks, updateChecks, packageChecks, partChecks)

// datastoreChecks are about serving, and about failover.
var datastoreChecks = []Check{
	{Code: DatastoreUnavailable, Scope: Cluster, Impact: Unavailable, Alarm: "nobody_serves", Grace: failover,
		Meaning: "No server answers etcd clients, so `kubectl` fails. Without a primary, websites at the " +
			"virtual address and application databases are down too. Running pods keep running. On a remote " +
			"witness, `SITE UNREACHABLE` may only mean [a lost uplink](../set-up/alarms.md#a-remote-witness).",
		Remedy: "Follow the `do:` lines, or [emergency recovery](emergency.md)."},
	{Code: WritesStalled, Scope: Cluster, Impact: Unavailable, Alarm: "nobody_serves", Grace: failover, Explains: true,
		Meaning: "The primary serves, but its writes don't complete.",
		Remedy:  "Check both servers' disks with `dmesg` and `shimctl doctor`."},

	{Code: FailoverNotArmed, Scope: Cluster, Impact: NotArmed, Alarm: "not_armed", Grace: reboot,
		ImpliedBy: []Code{DatastoreUnavailable, WritesStalled},
		Meaning:   "The standby can't take over automatically, so the datastore is unavailable without the primary.",
		Remedy:    "Follow the `do:` lines, and don't restart a primary that is serving."},
	{Code: DataDamaged, Scope: EachServer, Impact: Attention, Alarm: "damage", Explains: true,
		Meaning: "A server's copy of the data is damaged. It is [replaced " +
			"automatically](../understand/failures.md#damaged-data).",
		Remedy: "Check the disk that is named. " +
			"See also [if no intact copy is available](emergency.md#no-intact-copy-is-available)."},
	{Code: FailoverPaused, Scope: Cluster, Impact: NotArmed, Grace: reboot, Explains: true,
		Meaning: "An operator has paused automatic failover.",
		Remedy:  "Run `sudo shimctl resume`."},
	{Code: MemberExcluded, Scope: EachMember, Impact: NotArmed, Explains: true,
		ImpliedBy: []Code{MemberOutdated, ClusterSplit},
		Meaning:   "A member was wiped, restored, copied or replaced, has not joined yet, or its certificate is refused.",
		Remedy: "If a certificate has expired, check the [clocks](../operate/security.md#wrong-clocks) first. Otherwise " +
			"[re-enroll the member](../operate/replace.md); see also [this server is out of the " +
			"cluster](emergency.md#this-server-is-out-of-the-cluster)."},
	{Code: MemberOutdated, Scope: EachMember, Impact: NotArmed, Explains: true,
		Meaning: "A server runs a release before 0.7.0, or a member was downgraded after `upgrade-finish`.",
		Remedy:  "[Upgrade it](../operate/upgrade.md#a-server-was-left-behind). It keeps its data."},
	{Code: MemberUnreachable, Scope: EachMember, Impact: NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []Code{MemberOutdated, MemberExcluded, ServerSwitchedOff},
		Meaning: "A member is down, a firewall blocks it, or it has a " +
			"[new address](../operate/maintenance.md#change-ip-addresses).",
		Remedy: "Check its machine, its service and the [ports](../start/requirements.md#ports)."},
	{Code: DiskTrouble, Scope: EachMember, Impact: Attention, Alarm: "disk", Grace: time.Minute, Explains: true,
		Meaning: "A member's disk is nearly full, or not writable.",
		Remedy:  "[Free some space](../operate/operations.md#the-disk-is-nearly-full), or look for errors in `dmesg`."},
	{Code: PostgresNotReady, Scope: EachServer, Impact: NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []Code{DiskTrouble, MemberExcluded},
		Meaning:   "A server's PostgreSQL is stopped, starting, or being cloned or rewound.",
		Remedy:    "Wait while it makes progress. Otherwise read `journalctl -u kineshim` and `postgres.log` there."},
	{Code: TakeoverBlocked, Scope: EachServer, Impact: NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []Code{DiskTrouble, DataDamaged, MemberExcluded},
		Meaning:   "The standby has every write, but its test of a takeover fails.",
		Remedy:    "Fix the cause in the `why:` line. `sudo shimctl doctor` on the standby helps to find it."},
	{Code: BulkWrite, Scope: Cluster, Impact: Attention, Grace: reboot, Explains: true,
		Meaning: "A single statement of an application writes faster than the standby can store. If that holds up " +
			"Kubernetes, the primary continues without the standby.",
		Remedy: "Wait until it has finished. Split [large statements](../set-up/applications.md) into batches."},
	{Code: AgentStalled, Scope: EachServer, Impact: NotArmed, Alarm: "health", Grace: time.Minute, Explains: true,
		Meaning: "kineshim has made no decision for ten seconds, so this server's view of the cluster is out of date.",
		Remedy:  "Check the machine's load and its disk. systemd's watchdog restarts a hung service."},

	{Code: WritesLost, Scope: EachServer, Impact: Attention, Alarm: "lost_writes",
		Meaning: "A server took over with less data than the other one, which has saved the difference. " +
			"On a former primary, that is normal after a power cut.",
		Remedy: "[Recover or discard the saved writes](emergency.md#writes-were-lost)."},
}

// upkeepChecks are about addresses, backups, settings and the members' files.
var upkeepChecks = []Check{
	{Code: AddressNotHeld, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "The primary serves without a virtual address, so the clients of that address can't connect.",
		Remedy:  "See [the address's status messages](../set-up/address.md#status-messages)."},
	{Code: AddressTrouble, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "A server can't hold a virtual address or gets no answer from it, another host claims it, " +
			"or its hook fails.",
		Remedy: "See [the address's status messages](../set-up/address.md#status-messages)."},
	{Code: ListenAddressAbsent, Scope: EachMember, Impact: Attention, Alarm: "health", Grace: reboot,
		Meaning: "A member lacks an address on which it should listen. It serves on its other addresses.",
		Remedy: "Check that interface's cable and settings; no restart is needed. If the machine has a new address, " +
			"[configure it](../operate/maintenance.md#change-ip-addresses)."},
	{Code: CertificateExpiring, Scope: EachMember, Impact: Attention, Alarm: "certificate", Grace: time.Minute,
		Meaning: "A certificate expires soon, and was not renewed.",
		Remedy:  "Replace those that you supplied yourself. For the others, the member's log says why the renewal fails."},

	{Code: BackupBehind, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "Changes have not been stored for over ten minutes, or the backup has no key.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup verify`."},
	{Code: BackupDamaged, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "A verification has found a missing or wrong object. A new full backup replaces it.",
		Remedy:  "Check the destination, and run `sudo shimctl backup verify`."},
	{Code: BackupDiverged, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "The servers were rolled back, and lack writes that the backup has. It continues in a new history.",
		Remedy:  "[Restore the history that you want](restore.md#after-a-rollback-of-both-servers)."},
	{Code: BackupUnverified, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "The backup has not been verified for over two days, or a missing package keeps it from that.",
		Remedy:  "Run `sudo shimctl backup verify`, which shows why."},
	{Code: BackupDumpFailing, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "An application database can't be dumped.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup now`."},
	{Code: BackupDumpUnusable, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "The dump of an application database can't be restored, or only without some indexes or constraints. " +
			"Its last good dump is kept.",
		Remedy: "`sudo shimctl backup verify` names the objects. Correct them in the database, and run it again."},
	{Code: BackupDumpBlocking, Scope: Occasional, Impact: Notice,
		Meaning: "Three scheduled dumps in a row have yielded to an application's schema changes, so the next one " +
			"keeps its locks. Such a change then waits, and blocks its table.",
		Remedy: "Let that dump finish before you update the application."},
	{Code: BackupConfigFailing, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "The cluster's configuration can't be read or stored.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl backup now`."},
	{Code: BackupIncomplete, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "The backup lacks something that a recovery needs, such as k3s's token.",
		Remedy:  "Run `sudo shimctl backup setup` again."},
	{Code: BackupOneServer, Scope: Cluster, Impact: Attention, Alarm: "backup",
		Meaning: "Only one server can write to the destination.",
		Remedy:  "Check the mount, the credentials and the network on the other one."},

	{Code: RecoveryIncomplete, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: time.Hour,
		Meaning: "`kineshim init --from` has not restored everything yet.",
		Remedy:  "The warning says what is left, and how to finish or skip it."},
	{Code: SettingsUnapplied, Scope: EachMember, Impact: Attention, Alarm: "health", Grace: time.Hour,
		Meaning: "A member's configuration file or [cluster settings](../reference/configuration.md#cluster-settings) " +
			"aren't in effect.",
		Remedy: "Correct the key that is named, or restart the member if the warning asks for that."},
	{Code: DataSetAside, Scope: EachServer, Impact: Attention, Alarm: "health",
		Meaning: "A server has kept its old data directory, which may have the only good copy of an application's data.",
		Remedy:  "[Recover what you need](emergency.md#data-was-set-aside), and delete the directory."},
	{Code: DataUnverified, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: time.Hour,
		ImpliedBy: []Code{DataDamaged, PostgresNotReady},
		Meaning:   "A server's copy has not passed a scrub for over two days.",
		Remedy:    "Run [`sudo shimctl verify`](../operate/operations.md#verify-the-data), which shows why."},
	{Code: CollationChanged, Scope: EachServer, Impact: Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []Code{PackageMissing, DataDamaged},
		Meaning:   "Applications' indexes don't match a server's sort order, usually after an OS upgrade.",
		Remedy:    "Upgrade both servers. The primary [rebuilds them](../operate/upgrade.md#collation-changes)."},
	{Code: VoterVolatile, Scope: EachMember, Impact: Attention, Alarm: "health", Grace: time.Hour,
		Meaning: "A member's data directory doesn't survive a reboot. The member would then have to be replaced.",
		Remedy:  "Move `data_dir` to a persistent file system."},
	{Code: AlarmsFailing, Scope: EachMember, Impact: Attention, Grace: time.Hour,
		Meaning: "A member's last delivery on an alarm channel failed.",
		Remedy:  "See [when a channel fails](../set-up/alarms.md#when-a-channel-fails)."},
	{Code: CheckUnknown, Scope: Cluster, Impact: Attention, Alarm: "health",
		Meaning: "A check has had no result for a long time, so a problem may go unnoticed.",
		Remedy:  "Look up the code that is named, and read the log of that member."},

	{Code: DataRepaired, Scope: EachServer, Impact: Notice,
		Meaning: "Damaged data was replaced, or a finding was withdrawn, within the last week.",
		Remedy:  "Check the disk that is named, and replace it if it is failing."},
}
