package daemon

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
)

func TestCertificate_AdvisesAReplacementOnlyOnceExpired(t *testing.T) {
	end := time.Now()
	validity := pki.Validity{NotBefore: end.AddDate(-1, 0, 0), NotAfter: end}

	for after, want := range map[time.Duration]bool{-time.Hour: false, time.Hour: true} {
		c := certificate("witness", validity, end.Add(after))
		advised := strings.Contains(strings.Join(c.Remedy, " "), "shimctl witness replace")
		if !c.Fails() || advised != want {
			t.Errorf("%v after the end: %+v", after, c)
		}
	}
}
