package checks

import (
	"fmt"
	"maps"
	"slices"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/pki"
	"kineshim/status/monitor"
)

// Certificates returns the condition of a node's own certificates, by name.
func Certificates(node string, all map[string]monitor.Certificate, now time.Time) health.Condition {
	c := health.Fail(healthcode.CertificateExpiring, node, nil).Say("A certificate of %s expires soon.", node).
		Do(fmt.Sprintf("on %s, replace the files of certificates that you supplied yourself. The others are "+
			"renewed by kineshim, whose log says why that fails: journalctl -u kineshim", node))
	for _, name := range slices.Sorted(maps.Keys(all)) {
		if v := (pki.Validity{NotBefore: all[name].Begins, NotAfter: all[name].Ends}); v.Overdue(now) {
			c = c.Because(fmt.Sprintf("%s: the certificate %q expires on %s and was not renewed", node, name,
				v.NotAfter.UTC().Format(time.DateTime)))
		}
	}
	return c.PassIfEmpty()
}
