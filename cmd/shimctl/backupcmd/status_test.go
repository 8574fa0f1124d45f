package backupcmd

import (
	"strings"
	"testing"

	"kineshim/cmd/shimctl/internal/clitest"
	"kineshim/cmd/shimctl/internal/exitcode"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/proto"
	"kineshim/status/healthtest"
)

func TestBackupStatus(t *testing.T) {
	stored := &proto.BackupStatus{Destination: "/mnt/nas", StoredRevision: 9}
	passed := healthtest.Passed("a", "b", "w")

	for name, c := range map[string]struct {
		backup *proto.BackupStatus
		report health.Report
		code   int
		says   string
	}{
		"current": {stored, passed, exitcode.OK, "backup to /mnt/nas: all changes are stored"},
		"unrelated problem": {stored, healthtest.Report(*healthcode.Lookup(healthcode.DiskTrouble)), exitcode.OK,
			"is backed up"},
		"not set up": {nil, passed, exitcode.Failed, "shimctl backup setup"},
		"behind": {stored, healthtest.Report(*healthcode.Lookup(healthcode.BackupBehind)), exitcode.Failed,
			"backup_behind"},
		"outage": {stored, healthtest.Report(*healthcode.Lookup(health.DatastoreUnavailable)), exitcode.Failed,
			"unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			st := clitest.Paired()
			st.Backup, st.Conditions = c.backup, proto.Conditions(c.report)
			socket := clitest.Serve(t, &clitest.FakeNode{OnStatus: clitest.Always(st)})

			r := clitest.ShimctlWith(NewBackup).Invoke(t, []string{socket}, "", "backup", "status")
			r.Expect(t, c.code, c.says)
			if strings.Contains(r.Stdout, string(healthcode.DiskTrouble)) {
				t.Errorf("it shows an unrelated problem:\n%s", r.Stdout)
			}
		})
	}
}
