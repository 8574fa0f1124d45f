// Package witnesschecks has the health checks that a witness runs: of its own disk, certificate and
// membership, and of the cluster while no server reports on it.
package witnesschecks

import (
	"fmt"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
)

// Excluded returns the conditions of a witness that doesn't vote in a cluster.
func Excluded(self, headline, why string) []health.Condition {
	return []health.Condition{
		health.Unsure(health.DatastoreUnavailable, "", nil).Say("%s", headline),
		health.Fail(healthcode.MemberExcluded, self, nil).Say("%s", headline).Because(why).
			Do("if the reason names no other remedy, on the primary's machine: shimctl witness replace"),
	}
}

// Certificate returns the condition of the witness's own certificate.
func Certificate(self string, v pki.Validity, now time.Time) health.Condition {
	if !v.Overdue(now) {
		return health.Pass(healthcode.CertificateExpiring, self)
	}

	if now.After(v.NotAfter) {
		return health.Fail(healthcode.CertificateExpiring, self, nil).Say("The certificate of %s has expired.", self).
			Because(fmt.Sprintf("%s: its certificate expired on %s", self, v.NotAfter.UTC().Format(time.DateTime))).
			Do(fmt.Sprintf("check the clock of %s. If it is right, run shimctl witness replace on the primary", self))
	}
	return health.Fail(healthcode.CertificateExpiring, self, nil).Say("The certificate of %s expires soon.", self).
		Because(fmt.Sprintf("%s: its certificate expires on %s and was not renewed", self,
			v.NotAfter.UTC().Format(time.DateTime))).
		Do(fmt.Sprintf("read raftwitness's log on %s, which says why the renewal fails: journalctl -u raftwitness", self))
}
