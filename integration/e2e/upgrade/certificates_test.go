package upgrade

import (
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/integration/harness/cluster"
)

const (
	// minuteCertificates have the shortest lifetime. They are renewed every 40 s.
	minuteCertificates = "certificate_lifetime: 1m\n"
	// renewedWithin is long enough for each certificate to be renewed once.
	renewedWithin = 45 * time.Second
)

// Data nodes of both versions renew their own certificates, and those of a witness of the other
// version.
func TestCertificates_RenewedAcrossVersions(t *testing.T) {
	long(t)
	r := createdBy(t, Previous, func(o *cluster.Options) {
		o.Network = "" // whose configurations are written by init, which has then already issued certificates
		o.Extra = map[string]string{cluster.A: minuteCertificates, cluster.B: minuteCertificates}
	})
	l := r.startLoad(t)
	changes := []struct {
		node string
		to   cluster.Binaries
	}{{cluster.Witness, r.now}, {cluster.B, r.now}, {cluster.A, r.now}, {cluster.Witness, r.old}}
	for _, c := range changes {
		l.change(t, c.node, c.to)
		time.Sleep(renewedWithin)
		r.waitArmed(t)
	}
	l.finish(t)
	l.noErrors(t)
	for node, kinds := range map[string][]string{
		cluster.A:       {"this node's certificate was renewed", "PostgreSQL's certificates were renewed"},
		cluster.B:       {"this node's certificate was renewed", "PostgreSQL's certificates were renewed"},
		cluster.Witness: {"this voter's certificate was renewed"},
	} {
		text, err := os.ReadFile(r.LogPath(node))
		must(t, err)
		for _, kind := range kinds {
			if n := strings.Count(string(text), kind); n < len(changes) {
				t.Errorf("%s: %q %d times", node, kind, n)
			}
		}
	}
}
