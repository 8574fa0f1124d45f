package certs

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/pki"
)

func TestAdvice_IncludesEveryWarning(t *testing.T) {
	waiting, renewal := "w has no certificate from the new authority yet", "is being renewed: w has no certificate"
	late := pki.Validity{NotBefore: time.Now().Add(-time.Hour), NotAfter: time.Now()}
	for name, c := range map[string]struct {
		waiting *string
		k3s     *pki.Validity
		want    []string
	}{
		"nothing":                       {},
		"a renewal":                     {waiting: &waiting, want: []string{renewal}},
		"a renewal, and an old k3s.crt": {waiting: &waiting, k3s: &late, want: []string{renewal, "was not renewed"}},
	} {
		s := &Store{}
		s.authorities.waiting.Store(c.waiting)
		s.k3s.Store(c.k3s)
		got := strings.Split(s.Advice(), "\n")
		if len(got) != max(1, len(c.want)) {
			t.Errorf("%s: %q", name, got)
			continue
		}
		for i, want := range c.want {
			if !strings.Contains(got[i], want) {
				t.Errorf("%s: %q, want %q", name, got[i], want)
			}
		}
	}
}
