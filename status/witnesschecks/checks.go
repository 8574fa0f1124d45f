// Package witnesschecks has the health checks that a witness runs: of its own disk, certificate and
// membership, and of the cluster while no server reports on it.
package witnesschecks

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki"
)

// Excluded returns the conditions of a witness that doesn't vote in a cluster.
func Excluded(self string, why observed.WitnessOutOfCluster) []health.Condition {
	return []health.Condition{
		health.Unsure(health.DatastoreUnavailable, "", why), health.Fail(healthcode.MemberExcluded, self, why),
	}
}

// Certificate returns the condition of the witness's own certificate.
func Certificate(self string, v pki.Validity, now time.Time) health.Condition {
	return health.FailIf(v.Overdue(now), healthcode.CertificateExpiring, self,
		observed.OverdueWitnessCertificate{Ends: v.NotAfter, Expired: now.After(v.NotAfter)})
}
