package checks

import (
	"strings"
	"testing"
	"time"

	"kineshim/status/monitor"
)

func TestCertificates_NamesTheOverdueOnes(t *testing.T) {
	now := time.Now()
	year := func(left time.Duration) monitor.Certificate {
		return monitor.Certificate{Begins: now.Add(left - 365*24*time.Hour), Ends: now.Add(left)}
	}
	const day = 24 * time.Hour
	for _, c := range []struct {
		name string
		all  map[string]monitor.Certificate
		want string // the certificates that are named; "": no alarm
	}{
		{"all are valid for long", map[string]monitor.Certificate{"member a": year(200 * day),
			"clients": year(31 * day)}, ""},
		{"its own end", map[string]monitor.Certificate{"member a": year(29 * day), "clients": year(-day)},
			"clients|member a"},
		{"not known", map[string]monitor.Certificate{"member a": {}}, ""},
	} {
		f := Certificates("a", c.all, now)
		if f.Fails() != (c.want != "") {
			t.Errorf("%s: %+v", c.name, f)
			continue
		}
		for name := range strings.SplitSeq(c.want, "|") {
			if !strings.Contains(strings.Join(f.Details, "\n"), name) {
				t.Errorf("%s: no %q in %q", c.name, name, f.Details)
			}
		}
	}
}
