package doctor

import (
	"strings"

	"kineshim/backup/backupconfig"
	"kineshim/backup/hostfiles"
	"kineshim/doctor/finding"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

// checkHostFiles compares this server's configuration files with the copy that is backed up.
// checkBackup reports a failed upload. Findings go into reports, so they only name the files.
func (n *node) checkHostFiles(root string) health.Report {
	const copyNow = "sudo shimctl backup now"
	f := finding.Group{Check: backupCheck}
	if n.cfg.Backup.To == "" {
		return nil
	}

	current, err := hostfiles.Collect(root)
	if err != nil {
		f.Unsure("fix that, and run this again as root", "can't read the configuration files to back up: %v", err)
		return f.All
	}
	for _, omission := range current.Omissions() {
		f.Warn(healthcode.BackupMissing, "fix that, or keep your own copy with the recovery key",
			"the backup lacks %s", omission)
	}

	copies, err := backupconfig.LoadCopies(n.cfg.DataDir)
	outdated := current.Diff(copies.Servers[n.cfg.Name])
	switch {
	case err != nil:
		f.Unsure(copyNow, "can't read the backup's copy of the configuration files: %v", err)
	case len(outdated) > 0:
		f.Warn(healthcode.BackupMissing,
			copyNow+"\nkineshim-checks.timer should copy changes every minute: journalctl -u kineshim-checks",
			"the backup's copy is missing or outdated: %s", strings.Join(outdated, ", "))
	case len(current.Files) == 0:
	case copies.Unshared != "":
		f.Warn(healthcode.BackupMissing, "fix that, and then: "+copyNow,
			"backups that %s uploads may lack this server's configuration files: %s", n.cfg.Other(), copies.Unshared)
	default:
		f.OK("the copy of this server's configuration files is up to date")
	}
	return f.All
}
