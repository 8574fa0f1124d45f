package healthcode

import (
	"slices"

	"kineshim/internal/health"
)

const (
	CheckIncomplete health.Code = "check_incomplete"

	ConfigInvalid      health.Code = "config_invalid"
	PermissionsWrong   health.Code = "permissions_wrong"
	PlainTextAccess    health.Code = "plain_text_access"
	NotEnrolled        health.Code = "not_enrolled"
	CertificateInvalid health.Code = "certificate_invalid"

	AddressConflict health.Code = "address_conflict"
	PortUnavailable health.Code = "port_unavailable"
	HandshakeFailed health.Code = "handshake_failed"
	NetworkSlow     health.Code = "network_slow"
	DiskSlow        health.Code = "disk_slow"
	ClockWrong      health.Code = "clock_wrong"

	KineshimNotRunning     health.Code = "kineshim_not_running"
	KineshimVersionsDiffer health.Code = "kineshim_versions_differ"
	PostgresVersionWrong   health.Code = "postgres_version_wrong"
	UnitMisconfigured      health.Code = "unit_misconfigured"
	RebootsUncoordinated   health.Code = "reboots_uncoordinated"
	BackupMissing          health.Code = "backup_missing"

	K3sNotMigrated        health.Code = "k3s_not_migrated"
	K3sMisconfigured      health.Code = "k3s_misconfigured"
	K3sFilesDiffer        health.Code = "k3s_files_differ"
	IngressMisconfigured  health.Code = "ingress_misconfigured"
	PodTrafficBlocked     health.Code = "pod_traffic_blocked"
	LonghornMisconfigured health.Code = "longhorn_misconfigured"
)

// DoctorOnly has the codes that only shimctl doctor reports. They have no row in Checks, because they are
// in no member's report, metric or alarm.
var DoctorOnly = []health.Code{
	CheckIncomplete,
	ConfigInvalid, PermissionsWrong, PlainTextAccess, NotEnrolled, CertificateInvalid,
	AddressConflict, PortUnavailable, HandshakeFailed, NetworkSlow, DiskSlow, ClockWrong,
	KineshimNotRunning, KineshimVersionsDiffer, PostgresVersionWrong, UnitMisconfigured, RebootsUncoordinated,
	BackupMissing,
	K3sNotMigrated, K3sMisconfigured, K3sFilesDiffer, IngressMisconfigured, PodTrafficBlocked, LonghornMisconfigured,
}

// All returns every code of this release, sorted.
func All() []health.Code {
	all := slices.Clone(DoctorOnly)
	for _, check := range Checks {
		all = append(all, check.Code)
	}

	slices.Sort(all)
	return all
}

// IsKnown reports whether this release has the code.
func IsKnown(code health.Code) bool { return byCode[code] != nil || slices.Contains(DoctorOnly, code) }
