package statustext

import (
	"fmt"
	"time"

	"kineshim/internal/timespan"
	"kineshim/proto"
)

// dumpVerdicts are by DatabaseBackup.Loaded.
var dumpVerdicts = map[string]string{
	"": "not verified yet", "schema": "schema verified", "rows": "rows verified",
	"partly": "RESTORES ONLY IN PART", "failed": "CAN'T BE RESTORED",
}

// backupLines describes what is stored. The backup's problems are among the conditions.
func backupLines(b *proto.BackupStatus, now time.Time) []string {
	lines := []string{fmt.Sprintf("backup to %s: %s", b.GetDestination(), stored(b))}
	if !b.GetUnlisted() {
		lines = append(lines, fmt.Sprintf("last snapshot: %s; last verification: %s",
			showTime(b.GetSnapshot()), showTime(b.GetVerified())))
	}
	if b.GetUploader() != "" {
		lines[len(lines)-1] += "; " + b.GetUploader() + " uploads"
	}

	for _, d := range b.GetDumps() {
		dump := "no dump yet"
		if at, err := time.Parse(time.RFC3339, d.GetCurrentAt()); err == nil {
			dump = "dump is " + minutes(now.Sub(at)) + " old, " + dumpVerdicts[d.GetLoaded()]
		}
		lines = append(lines, "database "+d.GetName()+": "+dump)
	}

	if b.GetError() != "" {
		lines = append(lines, "retrying after an error: "+b.GetError())
	}
	return lines
}

func stored(b *proto.BackupStatus) string {
	switch {
	case b.GetUnlisted():
		return "it is not known here what is stored"
	case b.GetStoredRevision() == 0:
		return "nothing is stored yet"
	case b.GetUnstoredMs() > 0:
		return "the oldest unstored change is " + minutes(time.Duration(b.GetUnstoredMs())*time.Millisecond) + " old"
	case len(b.GetDumps()) > 0 || b.GetDatabases() != "":
		return "all changes to Kubernetes are stored"
	}
	return "all changes are stored"
}

// minutes is rounded, so that the page doesn't change all the time.
func minutes(d time.Duration) string {
	switch {
	case d < time.Minute:
		return "under 1 min"
	case d < time.Hour:
		return fmt.Sprintf("%d min", d/time.Minute)
	}
	return millis(d.Milliseconds())
}

func showTime(rfc3339 string) string {
	t, err := time.Parse(time.RFC3339, rfc3339)
	if err != nil {
		return "never"
	}
	return timespan.Minute(t)
}
