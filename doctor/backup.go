package doctor

import (
	"kineshim/doctor/finding"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const backupCheck = "backup"

// checkBackup checks that there is a backup.
func (n *node) checkBackup() health.Report {
	f := finding.Group{Check: backupCheck}
	switch b := n.status.GetBackup(); {
	case len(b.GetProblems()) > 0: // checkDaemon reports them
	case b.GetUnlisted():
		f.Unsure("shimctl status --wide shows any error", "it is not known here what is stored in %s", b.GetDestination())
	case b.GetStoredRevision() > 0 && b.GetError() != "":
		f.Warn(healthcode.BackupMissing, "fix the cause, and then: sudo shimctl backup verify",
			"%s: retrying after an error: %s", b.GetDestination(), b.GetError())
	case b.GetStoredRevision() > 0:
		f.OK("%s has a backup; shimctl backup status shows its age", b.GetDestination())
	case b != nil:
		f.Warn(healthcode.BackupMissing, "shimctl status --wide shows when the first backup is stored, or the error",
			"nothing is stored in %s yet", b.GetDestination())
	case n.cfg.Engine == config.EngineKine: // backups need the native engine
	case n.cfg.Backup.To == "":
		f.Warn(healthcode.BackupMissing, "sudo shimctl backup setup DESTINATION",
			"no backup is configured: replication doesn't protect against a deletion, or the loss of both servers")
	case n.status != nil: // checkDaemon reports a kineshim that doesn't respond
		f.Warn(healthcode.BackupMissing, "systemctl reload kineshim; journalctl -u kineshim -n 50",
			"a backup is configured, but the running kineshim doesn't use it")
	}
	return f.All
}
