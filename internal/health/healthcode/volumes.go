package healthcode

import (
	"time"

	"kineshim/internal/health"
)

const (
	VolumeBackupFailed health.Code = "volume_backup_failed"
	VolumeBackupOld    health.Code = "volume_backup_old"
	VolumeCheckFailed  health.Code = "volume_check_failed"

	VolumeRestoreUnready health.Code = "volume_restore_unready"
	VolumeSetAside       health.Code = "volume_set_aside"

	VolumeRecoveryUnready health.Code = "volume_recovery_unready"
	VolumeRecoveryLapsed  health.Code = "volume_recovery_lapsed"
	VolumeRecovered       health.Code = "volume_recovered"
)

// VolumesUnit backs up volumes. It has a timer of the same name.
const VolumesUnit = "kineshim-volumes"

// volumeRetry allows for a second attempt at a volume's backup.
const volumeRetry = 15 * time.Minute

// volumeChecks are about the backups of volumes.
var volumeChecks = []Check{
	{Code: VolumeBackupFailed, Scope: EachServer, Impact: health.Attention, Alarm: "backup", Grace: volumeRetry,
		Unit: VolumesUnit},
	{Code: VolumeBackupOld, Scope: Cluster, Impact: health.Attention, Alarm: "backup", Grace: volumeRetry,
		Unit: VolumesUnit},
	{Code: VolumeCheckFailed, Scope: Cluster, Impact: health.Attention, Alarm: "backup", Grace: time.Hour,
		Unit: VolumesUnit},

	{Code: VolumeRestoreUnready, Scope: EachServer, Impact: health.Notice, Unit: VolumesUnit},
	{Code: VolumeSetAside, Scope: EachServer, Impact: health.Notice, Unit: VolumesUnit},

	{Code: VolumeRecoveryUnready, Scope: EachServer, Impact: health.Notice, Unit: VolumesUnit},
	// It has no Grace: the unit times each application's obstacle, and leaves out planned work.
	{Code: VolumeRecoveryLapsed, Scope: EachServer, Impact: health.Notice, Alarm: "backup", Unit: VolumesUnit},
	{Code: VolumeRecovered, Scope: EachServer, Impact: health.Notice, Alarm: "lost_writes", Unit: VolumesUnit},
}
