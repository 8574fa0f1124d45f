package monitoring

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/internal/config"
	pb "kineshim/proto"
	"kineshim/status/monitor/nodemetrics"
)

func TestBackupSample_ParsesTimes(t *testing.T) {
	b := &pb.BackupStatus{Destination: "/mnt/nas", StoredRevision: 9, UnstoredMs: 610_000,
		Snapshot: "2026-01-02T03:00:05+01:00", Error: "disk full", Problems: []string{"the backup is behind"}}
	want := &nodemetrics.Backup{Unstored: 610 * time.Second, StoredRevision: 9, Problems: 1,
		Snapshot: time.Date(2026, 1, 2, 2, 0, 5, 0, time.UTC)}
	if diff := cmp.Diff(want, backupSample(b)); diff != "" {
		t.Errorf("metrics: %s", diff)
	}
}

func TestDatabaseBackups_TellsNoneFromUnknown(t *testing.T) {
	configured := []config.Application{{Name: "shop"}, {Name: "wiki"}}
	dumps := []*pb.DatabaseBackup{{Name: "shop", CurrentAt: "1970-01-01T00:01:00Z"}, {Name: "wiki"}}
	for _, c := range []struct {
		status *pb.BackupStatus
		want   map[string]time.Time
	}{
		{nil, map[string]time.Time{"shop": {}, "wiki": {}}},
		{&pb.BackupStatus{Dumps: dumps}, map[string]time.Time{"shop": time.Unix(60, 0), "wiki": {}}},
		{&pb.BackupStatus{Dumps: dumps, Unlisted: true}, map[string]time.Time{}},
	} {
		if diff := cmp.Diff(c.want, databaseBackups(configured, c.status)); diff != "" {
			t.Errorf("with the status %v: %s", c.status, diff)
		}
	}
}
