package restarts

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/observed"
)

func TestRequest_ConditionNamesACancellationDuringATurn(t *testing.T) {
	q := NewRequest("id", "root", Reboot, time.Minute, View{Standby: "node2", Primary: "node1"})
	q.Turns[0].Phase, q.Turns[1].Phase = Begun, Acknowledged
	q.Canceled = "root has canceled it"

	got, _ := q.Condition().Params.(observed.RollingRestart)
	if !got.InProgress || !got.Canceled || !strings.HasPrefix(got.Reason, "node2 isn't back") {
		t.Errorf("Condition() has %+v, want a canceled request that waits for node2", got)
	}
}
