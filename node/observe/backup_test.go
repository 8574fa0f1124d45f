package observe

import (
	"slices"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/internal/monitor/nodemetrics"
	"kineshim/internal/statuspage"
	pb "kineshim/proto"
)

func TestBackup_ShowsProblemEverywhere(t *testing.T) {
	b := &pb.BackupStatus{Destination: "/mnt/nas", StoredRevision: 9, UnstoredMs: 610_000,
		Snapshot: "2026-01-02T03:00:05+01:00", Error: "disk full", Problems: []string{"the backup is behind"}}
	if f := backupAlarm(b); f == nil || !slices.Equal(f.Why, b.Problems) {
		t.Errorf("alarm: %+v", f)
	}
	want := &nodemetrics.Backup{Unstored: 610 * time.Second, StoredRevision: 9, Problems: 1,
		Snapshot: time.Date(2026, 1, 2, 2, 0, 5, 0, time.UTC)}
	if diff := cmp.Diff(want, backupSample(b)); diff != "" {
		t.Errorf("metrics: %s", diff)
	}
	c := statuspage.Cluster{State: statuspage.Good}
	addBackupView(&c, b)
	if diff := cmp.Diff(statuspage.Cluster{State: statuspage.Warn, Why: b.Problems, Backup: []statuspage.Fact{
		{Name: "destination", Value: "/mnt/nas"}, {Name: "oldest unstored change", Value: "10 min old"},
		{Name: "last verification", Value: "never"}, {Name: "last snapshot", Value: "2026-01-02 02:00 UTC"},
		{Name: "retrying after an error", Value: "disk full"},
	}}, c); diff != "" {
		t.Errorf("page: %s", diff)
	}
}

func TestBackup_RetryIsNoProblem(t *testing.T) {
	for _, b := range []*pb.BackupStatus{nil, {StoredRevision: 9, Error: "timeout"}} {
		c := statuspage.Cluster{State: statuspage.Good}
		addBackupView(&c, b)
		if backupAlarm(b) != nil || c.State != statuspage.Good || (backupSample(b) == nil) != (b == nil) {
			t.Errorf("%v: alarm %v, page %+v, metrics %v", b, backupAlarm(b), c, backupSample(b))
		}
	}
}
