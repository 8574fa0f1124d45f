package doctor

import (
	"time"

	"kineshim/doctor/finding"
	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/alarm"
	"kineshim/status/checks"
)

const backupCheck = "backup"

// checkBackup checks that there is a backup, and reports its problems.
func (n *node) checkBackup() []finding.Finding {
	f := finding.Group{Check: backupCheck}
	addConditions(&f, checks.Report(n.status).Where(isAboutBackup))
	switch b := n.status.GetBackup(); {
	case len(b.GetProblems()) > 0:
	case b.GetUnlisted():
		f.Warn("shimctl status --wide shows any error", "it is not known here what is stored in %s", b.GetDestination())
	case b.GetStoredRevision() > 0 && b.GetError() != "":
		f.Warn("fix the cause, and then: sudo shimctl backup verify",
			"%s\nretrying after an error: %s", describeBackup(b, n.now), b.GetError())
	case b.GetStoredRevision() > 0:
		f.OK("%s", describeBackup(b, n.now))
	case b != nil:
		f.Warn("shimctl status --wide shows when the first backup is stored, or the error",
			"nothing is stored in %s yet", b.GetDestination())
	case n.cfg.Engine == config.EngineKine: // backups need the native engine
	case n.cfg.Backup.To == "":
		f.Warn("sudo shimctl backup setup DESTINATION",
			"no backup is configured: replication doesn't protect against a deletion, or the loss of both servers")
	case n.status != nil: // checkDaemon reports a kineshim that doesn't respond
		f.Warn("systemctl reload kineshim; journalctl -u kineshim -n 50",
			"a backup is configured, but the running kineshim doesn't use it")
	}
	return f.All
}

func isAboutBackup(c health.Condition) bool {
	return alarm.Kind(healthcode.Lookup(c.Code).Alarm) == alarm.Backup
}

func describeBackup(b *proto.BackupStatus, now time.Time) string {
	text := b.GetDestination() + ": all changes are stored"
	if age := time.Duration(b.GetUnstoredMs()) * time.Millisecond; age > 0 {
		text = b.GetDestination() + ": the oldest unstored change is " + age.Round(time.Second).String() + " old"
	}
	if at, err := time.Parse(time.RFC3339, b.GetVerified()); err == nil {
		text += ", verified " + max(0, now.Sub(at)).Round(time.Second).String() + " ago"
	} else {
		text += ", not verified yet"
	}
	return text
}
