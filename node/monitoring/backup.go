package monitoring

import (
	"fmt"
	"time"

	pb "kineshim/proto"
	"kineshim/status/monitor/nodemetrics"
	"kineshim/status/statuspage"
	"kineshim/status/statustext"
)

// backupSample returns nil if no backup is configured.
func backupSample(b *pb.BackupStatus) *nodemetrics.Backup {
	if b == nil {
		return nil
	}
	return &nodemetrics.Backup{
		Unstored: time.Duration(b.UnstoredMs) * time.Millisecond, StoredRevision: b.StoredRevision,
		Verified: backupTime(b.Verified), Snapshot: backupTime(b.Snapshot), Databases: backupTime(b.Databases),
		Problems: len(b.Problems),
	}
}

// backupTime parses a time of the backup's status. "", which means never, is the zero time.
func backupTime(text string) time.Time {
	t, _ := time.Parse(time.RFC3339, text)
	return t
}

// addBackupView adds the backup to the status page, if one is configured.
func addBackupView(c *statuspage.Cluster, b *pb.BackupStatus) {
	if b == nil {
		return
	}
	add := func(name, value string) {
		if value != "" {
			c.Backup = append(c.Backup, statuspage.Fact{Name: name, Value: value})
		}
	}
	add("destination", b.Destination)
	add("uploaded by", b.Uploader)
	add("oldest unstored change", unstoredAge(b))
	if !b.Unlisted {
		add("last verification", pageTime(b.Verified))
		add("last snapshot", pageTime(b.Snapshot))
	}
	if b.Databases != "" {
		add("last database dump", pageTime(b.Databases))
	}
	for _, d := range b.Dumps { // by the minute, so that the page doesn't change all the time
		add("database "+d.GetName(), statustext.DatabaseBackup(d, time.Now(), time.Minute))
	}
	add("retrying after an error", b.Error)
}

// unstoredAge is rounded, so that the page doesn't change all the time.
func unstoredAge(b *pb.BackupStatus) string {
	switch age := time.Duration(b.UnstoredMs) * time.Millisecond; {
	case b.Unlisted:
		return "unknown"
	case b.StoredRevision == 0:
		return "nothing is stored yet"
	case age == 0:
		return "none: all changes are stored"
	case age < time.Minute:
		return "under 1 min old"
	default:
		return fmt.Sprintf("%d min old", age/time.Minute)
	}
}

func pageTime(text string) string {
	if t := backupTime(text); !t.IsZero() {
		return t.UTC().Format("2006-01-02 15:04 MST")
	}
	return "never"
}
