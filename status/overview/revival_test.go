package overview

import (
	"testing"
	"time"

	"kineshim/internal/health/appstatus"
)

func TestRevival_StartsAllApplications(t *testing.T) {
	exclusive := appstatus.Application{IfFails: appstatus.NeedsNodeOff}
	backedUp := appstatus.Application{IfFails: appstatus.StaysDown, Volumes: []appstatus.Volume{{BackupAt: time.Now()}}}
	noBackup := appstatus.Application{IfFails: appstatus.StaysDown, Volumes: []appstatus.Volume{{}}}

	for _, c := range []struct {
		stranded []appstatus.Application
		want     string
	}{
		{[]appstatus.Application{exclusive}, "unplug node1 and run shimctl node off"},
		{[]appstatus.Application{exclusive, backedUp}, "bring node1 back or restore its volumes"},
		{[]appstatus.Application{noBackup, backedUp}, "bring node1 back"},
		{[]appstatus.Application{{IfFails: appstatus.StaysDown}}, "bring node1 back"},
	} {
		if got := revival(c.stranded, "node1"); got != c.want {
			t.Errorf("revival(%+v) = %q, want %q", c.stranded, got, c.want)
		}
	}
}
