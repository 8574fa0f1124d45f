package health

import "time"

const (
	VolumeBackupFailed Code = "volume_backup_failed"
	VolumeBackupOld    Code = "volume_backup_old"
	VolumeCheckFailed  Code = "volume_check_failed"

	VolumeRestoreUnready Code = "volume_restore_unready"
	VolumeSetAside       Code = "volume_set_aside"

	VolumeRecoveryUnready Code = "volume_recovery_unready"
	VolumeRecoveryLapsed  Code = "volume_recovery_lapsed"
	VolumeRecovered       Code = "volume_recovered"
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
		Meaning: "A volume's backup is two hours overdue, which by default means three hours old. A first upload can " +
			"take that long. Or an interrupted move or restore has left a claim without its PersistentVolume.",
		Remedy: "Run `sudo shimctl volumes backup` on its server. If that is lost, restore the volume. " +
			"Repeat an interrupted command."},
	{Code: VolumeCheckFailed, Scope: Cluster, Impact: Attention, Alarm: "backup", Grace: time.Hour, Unit: VolumesUnit,
		Meaning: "The nightly check or pruning of the volumes' backups has failed, or is overdue.",
		Remedy: "Fix the error that is named, and run `sudo shimctl volumes check` on the primary. If data is damaged, " +
			"[repair or replace the repository](../reference/backup-format.md#volumes)."},

	{Code: VolumeRestoreUnready, Scope: EachServer, Impact: Notice, Unit: VolumesUnit,
		Meaning: "A server lacks the free space, the storage directory or restic to restore the other server's volumes.",
		Remedy:  "On that server, free or add space, add the directory to `/etc/kineshim-volumes.conf`, or install restic."},
	{Code: VolumeSetAside, Scope: EachServer, Impact: Notice, Unit: VolumesUnit,
		Meaning: "A restore or move has left a volume's replaced files, or an unfinished download. Replaced files may " +
			"be the only copy of changes that came after the backup.",
		Remedy: "`sudo shimctl volumes` on that server lists the directories. Copy what you need, and delete them."},

	{Code: VolumeRecoveryUnready, Scope: EachServer, Impact: Notice, Unit: VolumesUnit,
		Meaning: "An application has asked for [automatic recovery](../set-up/recovery.md), but this server wouldn't " +
			"recover it, or its backup is late.",
		Remedy: "Fix the cause that is named."},
	// It has no Grace: the unit times each application's obstacle, and leaves out planned work.
	{Code: VolumeRecoveryLapsed, Scope: EachServer, Impact: Notice, Alarm: "backup", Unit: VolumesUnit,
		Meaning: "An obstacle to an application's [automatic recovery](../set-up/recovery.md) has lasted an hour, " +
			"with both servers up.",
		Remedy: "Fix the cause that is named, or remove the annotation `kineshim/recover`."},
	{Code: VolumeRecovered, Scope: EachServer, Impact: Notice, Alarm: "lost_writes", Unit: VolumesUnit,
		Meaning: "In the last 24 hours, a lost server's volume was restored automatically, without its latest changes.",
		Remedy:  "Check the application, and [copy what it lacks](../set-up/recovery.md#afterwards)."},
}
