// Package healthcode is the table of checks: their codes, impacts and alarms, and the fields that their
// conditions carry to other members. Package status/words has their words.
package healthcode

import (
	"cmp"
	"slices"
	"time"

	"kineshim/internal/health"
)

const (
	ClusterSplit      health.Code = "cluster_split"
	FailoverPaused    health.Code = "failover_paused"
	TakeoverBlocked   health.Code = "takeover_blocked"
	MemberUnreachable health.Code = "member_unreachable"
	MemberExcluded    health.Code = "member_excluded"
	MemberOutdated    health.Code = "member_outdated"
	PostgresNotReady  health.Code = "postgres_not_ready"
	BulkWrite         health.Code = "bulk_write"
	AgentStalled      health.Code = "agent_stalled"

	KeysRefused       health.Code = "keys_refused"
	KeysNearLimit     health.Code = "keys_near_limit"
	CompactionMissing health.Code = "compaction_missing"

	DatabasesReadOnly    health.Code = "databases_read_only"
	DatabaseRefused      health.Code = "database_refused"
	DatabaseDisconnected health.Code = "database_disconnected"
	OutOfMemory          health.Code = "out_of_memory"

	DiskTrouble         health.Code = "disk_trouble"
	DataDamaged         health.Code = "data_damaged"
	DataSetAside        health.Code = "data_set_aside"
	DataRepaired        health.Code = "data_repaired"
	DataUnverified      health.Code = "data_unverified"
	WritesLost          health.Code = "writes_lost"
	CollationChanged    health.Code = "collation_changed"
	AddressNotHeld      health.Code = "address_not_held"
	AddressTrouble      health.Code = "address_trouble"
	ListenAddressAbsent health.Code = "listen_address_absent"
	CertificateExpiring health.Code = "certificate_expiring"
	VoterVolatile       health.Code = "voter_volatile"
	SettingsUnapplied   health.Code = "settings_unapplied"
	RecoveryIncomplete  health.Code = "recovery_incomplete"
	AlarmsFailing       health.Code = "alarms_failing"

	BackupBehind        health.Code = "backup_behind"
	BackupDamaged       health.Code = "backup_damaged"
	BackupUnverified    health.Code = "backup_unverified"
	BackupConfigFailing health.Code = "backup_config_failing"
	BackupDumpFailing   health.Code = "backup_dump_failing"
	BackupDumpUnusable  health.Code = "backup_dump_unusable"
	BackupDumpBlocking  health.Code = "backup_dump_blocking"
	BackupIncomplete    health.Code = "backup_incomplete"
	BackupOneServer     health.Code = "backup_one_server"
	BackupDiverged      health.Code = "backup_diverged"

	CheckUnknown health.Code = "check_unknown"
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
	Code   health.Code
	Scope  Scope
	Impact health.Impact
	// Alarm is the kind of alarm that it causes; "": none.
	Alarm string
	// Grace is how long it may fail before that needs an operator.
	Grace time.Duration
	// Explains means that it is a possible root cause of an outage, or of failover not being armed.
	Explains bool
	// ImpliedBy are the checks whose failure, for the same subject or the cluster, makes this one a symptom.
	ImpliedBy []health.Code
	// Mutual means that it depends on the other server too, so ImpliedBy applies whichever server fails.
	Mutual bool
	// Unit is the systemd service that runs it as root, and submits its results; "": the daemon runs it.
	Unit string
}

// Lookup returns the code's row, which must not be modified. That of an unknown code is empty.
func Lookup(code health.Code) *Check { return cmp.Or(byCode[code], &noCheck) }

// IsDue reports whether a condition has been failing for longer than its check tolerates.
func IsDue(c health.Condition) bool { return c.Fails() && c.Age >= Lookup(c.Code).Grace }

// codesOf returns the codes of the checks that the daemon runs itself, and that cause a kind of alarm.
func codesOf(alarm string) (codes []health.Code) {
	for _, c := range Checks {
		if c.Alarm == alarm && c.Unit == "" {
			codes = append(codes, c.Code)
		}
	}
	return codes
}

// WorkloadsCodes returns the checks whose results come from the manager of pods.
func WorkloadsCodes() []health.Code { return codesOf(Lookup(PodsWaiting).Alarm) }

// BackupCodes returns the checks whose results come from the manager of backups.
func BackupCodes() []health.Code { return codesOf(Lookup(BackupBehind).Alarm) }

var (
	noCheck Check
	byCode  = func() map[health.Code]*Check {
		all := map[health.Code]*Check{}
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
var Checks = slices.Concat(datastoreChecks, podChecks, takeoverChecks, upkeepChecks, volumeChecks, updateChecks)

// datastoreChecks are about serving, failover, and the resources that those need.
var datastoreChecks = []Check{
	{Code: ClusterSplit, Scope: EachServer, Impact: health.NotArmed, Alarm: "lost_writes", Explains: true},
	{Code: health.DatastoreUnavailable, Scope: Cluster, Impact: health.Unavailable, Alarm: "nobody_serves",
		Grace: failover},
	{Code: health.WritesStalled, Scope: Cluster, Impact: health.Unavailable, Alarm: "nobody_serves", Grace: failover,
		Explains: true},

	{Code: health.FailoverNotArmed, Scope: Cluster, Impact: health.NotArmed, Alarm: "not_armed", Grace: reboot,
		ImpliedBy: []health.Code{health.DatastoreUnavailable, health.WritesStalled}},
	{Code: DataDamaged, Scope: EachServer, Impact: health.Attention, Alarm: "damage", Explains: true},
	{Code: FailoverPaused, Scope: Cluster, Impact: health.NotArmed, Grace: reboot, Explains: true},
	{Code: MemberExcluded, Scope: EachMember, Impact: health.NotArmed, Explains: true,
		ImpliedBy: []health.Code{MemberOutdated, ClusterSplit}},
	{Code: MemberOutdated, Scope: EachMember, Impact: health.NotArmed, Explains: true},
	{Code: MemberUnreachable, Scope: EachMember, Impact: health.NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []health.Code{MemberOutdated, MemberExcluded, ServerSwitchedOff}},
	{Code: DiskTrouble, Scope: EachMember, Impact: health.Attention, Alarm: "disk", Grace: time.Minute, Explains: true},
	{Code: PostgresNotReady, Scope: EachServer, Impact: health.NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []health.Code{DiskTrouble, MemberExcluded}},
	{Code: TakeoverBlocked, Scope: EachServer, Impact: health.NotArmed, Grace: reboot, Explains: true,
		ImpliedBy: []health.Code{DiskTrouble, DataDamaged, MemberExcluded}},
	{Code: BulkWrite, Scope: Cluster, Impact: health.Attention, Grace: reboot, Explains: true},
	{Code: AgentStalled, Scope: EachServer, Impact: health.NotArmed, Alarm: "health", Grace: time.Minute, Explains: true},

	{Code: WritesLost, Scope: EachServer, Impact: health.Attention, Alarm: "lost_writes"},

	// The memory that the keys and their history take.
	{Code: KeysRefused, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: time.Minute},
	{Code: KeysNearLimit, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []health.Code{KeysRefused}},
	{Code: CompactionMissing, Scope: Cluster, Impact: health.Attention, Alarm: "health", Grace: reboot},

	// What applications' databases share with the datastore.
	{Code: DatabasesReadOnly, Scope: EachServer, Impact: health.ApplicationsDown, Alarm: "disk", Grace: failover},
	{Code: DatabaseRefused, Scope: EachServer, Impact: health.Attention, Alarm: "health"},
	{Code: DatabaseDisconnected, Scope: EachServer, Impact: health.Notice},
	{Code: OutOfMemory, Scope: EachServer, Impact: health.Notice},
}

// upkeepChecks are about addresses, backups, settings and the members' files.
var upkeepChecks = []Check{
	{Code: AddressNotHeld, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: AddressTrouble, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: ListenAddressAbsent, Scope: EachMember, Impact: health.Attention, Alarm: "health", Grace: reboot},
	{Code: CertificateExpiring, Scope: EachMember, Impact: health.Attention, Alarm: "certificate", Grace: time.Minute},

	{Code: BackupBehind, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupDamaged, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupDiverged, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupUnverified, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupDumpFailing, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupDumpUnusable, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupDumpBlocking, Scope: Occasional, Impact: health.Notice},
	{Code: BackupConfigFailing, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupIncomplete, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},
	{Code: BackupOneServer, Scope: Cluster, Impact: health.Attention, Alarm: "backup"},

	{Code: RecoveryIncomplete, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
	{Code: SettingsUnapplied, Scope: EachMember, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
	{Code: DataSetAside, Scope: EachServer, Impact: health.Attention, Alarm: "health"},
	{Code: DataUnverified, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: time.Hour,
		ImpliedBy: []health.Code{DataDamaged, PostgresNotReady}},
	{Code: CollationChanged, Scope: EachServer, Impact: health.Attention, Alarm: "health", Grace: reboot,
		ImpliedBy: []health.Code{PackageMissing, DataDamaged}},
	{Code: VoterVolatile, Scope: EachMember, Impact: health.Attention, Alarm: "health", Grace: time.Hour},
	{Code: AlarmsFailing, Scope: EachMember, Impact: health.Attention, Grace: time.Hour},
	{Code: CheckUnknown, Scope: Cluster, Impact: health.Attention, Alarm: "health"},

	{Code: DataRepaired, Scope: EachServer, Impact: health.Notice},
}
