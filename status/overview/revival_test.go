package overview

import (
	"testing"
	"time"

	"kineshim/internal/health"
)

func TestRevival_StartsAllApplications(t *testing.T) {
	exclusive := health.Application{IfFails: health.NeedsNodeOff}
	backedUp := health.Application{IfFails: health.StaysDown, Volumes: []health.Volume{{BackupAt: time.Now()}}}
	noBackup := health.Application{IfFails: health.StaysDown, Volumes: []health.Volume{{}}}

	for _, c := range []struct {
		stranded []health.Application
		want     string
	}{
		{[]health.Application{exclusive}, "unplug node1 and run shimctl node off"},
		{[]health.Application{exclusive, backedUp}, "bring node1 back or restore its volumes"},
		{[]health.Application{noBackup, backedUp}, "bring node1 back"},
		{[]health.Application{{IfFails: health.StaysDown}}, "bring node1 back"},
	} {
		if got := revival(c.stranded, "node1"); got != c.want {
			t.Errorf("revival(%+v) = %q, want %q", c.stranded, got, c.want)
		}
	}
}
