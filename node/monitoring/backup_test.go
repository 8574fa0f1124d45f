package monitoring

import (
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	pb "kineshim/proto"
	"kineshim/status/monitor/nodemetrics"
	"kineshim/status/statuspage"
)

func TestBackup_InMetricsAndOnPage(t *testing.T) {
	b := &pb.BackupStatus{Destination: "/mnt/nas", StoredRevision: 9, UnstoredMs: 610_000,
		Snapshot: "2026-01-02T03:00:05+01:00", Error: "disk full", Problems: []string{"the backup is behind"}}
	want := &nodemetrics.Backup{Unstored: 610 * time.Second, StoredRevision: 9, Problems: 1,
		Snapshot: time.Date(2026, 1, 2, 2, 0, 5, 0, time.UTC)}
	if diff := cmp.Diff(want, backupSample(b)); diff != "" {
		t.Errorf("metrics: %s", diff)
	}
	var c statuspage.Cluster
	addBackupView(&c, b)
	if diff := cmp.Diff(statuspage.Cluster{Backup: []statuspage.Fact{
		{Name: "destination", Value: "/mnt/nas"}, {Name: "oldest unstored change", Value: "10 min old"},
		{Name: "last verification", Value: "never"}, {Name: "last snapshot", Value: "2026-01-02 02:00 UTC"},
		{Name: "retrying after an error", Value: "disk full"},
	}}, c); diff != "" {
		t.Errorf("page: %s", diff)
	}
}
