package health

import "time"

const (
	VolumeBackupFailed Code = "volume_backup_failed"
	VolumeBackupOld    Code = "volume_backup_old"
	VolumeCheckFailed  Code = "volume_check_failed"
)

// VolumesUnit backs up volumes. It has a timer of the same name.
const VolumesUnit = "kineshim-volumes"

// volumeRetry allows for a second attempt at a volume's backup.
const volumeRetry = 15 * time.Minute

// volumeChecks are about the backups of volumes.
var volumeChecks = []Check{
	{Code: VolumeBackupFailed, Scope: EachServer, Impact: Attention, Alarm: "backup", Grace: volumeRetry,
		Unit:    VolumesUnit,
		Meaning: "The last backup of a [volume](../set-up/volumes.md) has failed, or restic is missing.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl volumes backup` on that server."},
	{Code: VolumeBackupOld, Scope: Cluster, Impact: Attention, Alarm: "backup", Grace: volumeRetry, Unit: VolumesUnit,
		Meaning: "A volume has had no backup for three hours. A first upload can take that long.",
		Remedy:  "Run `sudo shimctl volumes backup` on its server. If that is lost, restore the volume."},
	{Code: VolumeCheckFailed, Scope: Cluster, Impact: Attention, Alarm: "backup", Grace: time.Hour, Unit: VolumesUnit,
		Meaning: "The nightly check or pruning of the volumes' backups has failed, or is overdue.",
		Remedy: "Fix the error that is named, and run `sudo shimctl volumes check` on the primary. If data is damaged, " +
			"[repair or replace the repository](../reference/backup-format.md#volumes)."},
}
