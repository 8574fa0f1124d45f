package doctor

import (
	"testing"

	"kineshim/doctor/doctortest"
	"kineshim/internal/config"
	"kineshim/proto"
)

func TestBackup_Findings(t *testing.T) {
	for name, tc := range map[string]struct {
		change func(*node)
		want   []string
	}{
		"none":        {func(*node) {}, []string{"warn no backup is configured // shimctl backup setup DESTINATION"}},
		"kine":        {func(n *node) { n.cfg.Engine = config.EngineKine }, nil},
		"not running": {func(n *node) { n.cfg.Backup.To, n.status = "/nas", nil }, nil},
		"not applied": {func(n *node) { n.cfg.Backup.To = "/nas" }, []string{"warn doesn't use it // reload"}},
		"empty": {func(n *node) { n.status.Backup = &proto.BackupStatus{Destination: "/nas"} },
			[]string{"warn nothing is stored in /nas yet // shimctl status"}},
		"retrying": {func(n *node) {
			n.status.Backup = &proto.BackupStatus{Destination: "/nas", StoredRevision: 9, Error: "node2: not mounted"}
		}, []string{"warn node2: not mounted // shimctl backup verify"}},
		"healthy": {func(n *node) {
			n.status.Backup = &proto.BackupStatus{Destination: "/nas", StoredRevision: 9}
		}, []string{"ok /nas has a backup"}},
	} {
		t.Run(name, func(t *testing.T) {
			n := newNode(t)
			n.status = runningStatus()
			tc.change(n)
			doctortest.Expect(t, n.checkBackup(), tc.want...)
		})
	}
}
