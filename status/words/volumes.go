package words

import "kineshim/internal/health/healthcode"

var volumesWords = table{
	entries:   volumesEntries,
	sentences: []sentence{},
}

var volumesEntries = entries{
	healthcode.VolumeBackupFailed: {
		Meaning: "The last backup of a [volume](../set-up/volumes.md) has failed, or restic is missing.",
		Remedy:  "Fix the error that is named, and run `sudo shimctl volumes backup` on that server.",
	},
	healthcode.VolumeBackupOld: {
		Meaning: "A volume's backup is two hours overdue, which by default means three hours old. A first upload can " +
			"take that long. Or an interrupted move or restore has left a claim without its PersistentVolume.",
		Remedy: "Run `sudo shimctl volumes backup` on its server. If that is lost, restore the volume. " +
			"Repeat an interrupted command.",
	},
	healthcode.VolumeCheckFailed: {
		Meaning: "The nightly check or pruning of the volumes' backups has failed, or is overdue.",
		Remedy: "Fix the error that is named, and run `sudo shimctl volumes check` on the primary. If data is damaged, " +
			"[repair or replace the repository](../reference/backup-format.md#volumes).",
	},
	healthcode.VolumeRestoreUnready: {
		Meaning: "A server lacks the free space, the storage directory or restic to restore the other server's volumes.",
		Remedy:  "On that server, free or add space, add the directory to `/etc/kineshim-volumes.conf`, or install restic.",
	},
	healthcode.VolumeSetAside: {
		Meaning: "A restore or move has left a volume's replaced files, or an unfinished download. Replaced files may " +
			"be the only copy of changes that came after the backup.",
		Remedy: "`sudo shimctl volumes` on that server lists the directories. Copy what you need, and delete them.",
	},
}
