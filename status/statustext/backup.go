package statustext

import (
	"time"

	"kineshim/proto"
)

// DatabaseBackup returns the age of a database's backup, and how far it was verified.
func DatabaseBackup(d *proto.DatabaseBackup, now time.Time, precision time.Duration) string {
	at, err := time.Parse(time.RFC3339, d.GetCurrentAt())
	if err != nil {
		return "no dump yet"
	}
	return "dump is " + max(now.Sub(at), 0).Truncate(precision).String() + " old, " + map[string]string{
		"": "not verified yet", "schema": "schema verified", "rows": "rows verified",
		"partly": "RESTORES ONLY IN PART", "failed": "CAN'T BE RESTORED",
	}[d.GetLoaded()]
}
