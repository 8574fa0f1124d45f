package checks

import (
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/pki"
	"kineshim/status/monitor"
)

// Certificates returns the condition of a node's own certificates, by name.
func Certificates(node string, all map[string]monitor.Certificate, now time.Time) health.Condition {
	ends := map[string]time.Time{}
	for name, c := range all {
		if (pki.Validity{NotBefore: c.Begins, NotAfter: c.Ends}).Overdue(now) {
			ends[name] = c.Ends
		}
	}
	return health.FailIf(len(ends) > 0, healthcode.CertificateExpiring, node, observed.OverdueCertificates{Ends: ends})
}
