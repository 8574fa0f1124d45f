package restarts

import (
	"strings"
	"testing"
	"time"
)

func TestRequest_SummaryNamesACancellationDuringATurn(t *testing.T) {
	q := NewRequest("id", "root", Reboot, time.Minute, View{Standby: "node2", Primary: "node1"})
	q.Turns[0].Phase, q.Turns[1].Phase = Begun, Acknowledged
	q.Canceled = "root has canceled it"

	if got, want := q.Condition().Summary, "was canceled, but node2 isn't back"; !strings.Contains(got, want) {
		t.Errorf("Summary = %q, want %q in it", got, want)
	}
}
