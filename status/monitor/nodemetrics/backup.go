package nodemetrics

import (
	"time"

	"kineshim/status/monitor"
)

// backupMetrics have the same values on both data nodes, while those reach each other.
var backupMetrics = []sampled{
	truth("kineshim_backup_configured", "1 if a backup is configured", func(s *Sample) bool { return s.Backup != nil }),
	ofBackup("kineshim_backup_unstored_seconds", "age of the oldest change that the backup lacks; 0 if there is none",
		func(b *Backup) float64 { return b.Unstored.Seconds() }),
	ofBackup("kineshim_backup_stored_revision", "the newest revision that can be restored; 0 before the first backup",
		func(b *Backup) float64 { return float64(b.StoredRevision) }),
	ofBackup("kineshim_backup_problems", "number of backup problems that need an operator; see shimctl status",
		func(b *Backup) float64 { return float64(b.Problems) }),
	backupTime("kineshim_backup_verified_timestamp_seconds", "when the backup last passed verification",
		func(b *Backup) time.Time { return b.Verified }),
	backupTime("kineshim_backup_snapshot_timestamp_seconds", "when the backup's newest snapshot was taken",
		func(b *Backup) time.Time { return b.Snapshot }),
	backupTime("kineshim_backup_databases_timestamp_seconds",
		"when the least recently dumped application database was dumped",
		func(b *Backup) time.Time { return b.Databases }),
}

func ofBackup(name, help string, read func(*Backup) float64) sampled {
	return partly(name, monitor.Gauge, help, "with a backup", func(s *Sample, e emit) {
		if s.Backup != nil {
			e(read(s.Backup))
		}
	})
}

func backupTime(name, help string, read func(*Backup) time.Time) sampled {
	return partly(name, monitor.Gauge, help, "with a backup, after the first one", func(s *Sample, e emit) {
		if s.Backup != nil && !read(s.Backup).IsZero() {
			e(float64(read(s.Backup).Unix()))
		}
	})
}
