package monitoring

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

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
