package workloadscmd

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
	"kineshim/proto"
)

func TestRenderApplications(t *testing.T) {
	now, node1 := time.Now(), []string{"node1"}
	sent := proto.Applications(appstatus.Applications{Watched: true, Rows: []appstatus.Application{
		{Name: "shop/db", State: appstatus.AppUp, Ready: 1, Wanted: 2, On: node1, IfFails: appstatus.StaysDown,
			Why:     []string{"pinned: local volume data"},
			Volumes: []appstatus.Volume{{Name: "data", On: node1, BackupAt: now.Add(-time.Hour)}}},
		{Name: "shop/till", State: appstatus.AppDown,
			Volumes: []appstatus.Volume{{Name: "a"}, {Name: "b", BackupUnknown: true}}},
	}})
	var out strings.Builder
	renderApplications(&out, proto.ApplicationsOf(sent), now)
	const want = `Applications: 1 up, 1 down

APPLICATION  STATE   ON     IF THAT FAILS
shop/db      up 1/2  node1  stays down
  pinned: local volume data
  volume data on node1: backed up 60 min ago
shop/till    down    -      -
  volume a on unknown storage: no backup
  volume b on unknown storage: backup unknown
`
	if out.String() != want {
		t.Error(out.String())
	}
}
