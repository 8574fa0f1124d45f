package checks

import (
	"maps"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health/observed"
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
		got := Certificates("a", c.all, now)
		overdue, _ := got.Params.(observed.OverdueCertificates)
		names := strings.Join(slices.Sorted(maps.Keys(overdue.Ends)), "|")
		if got.Fails() != (c.want != "") || names != c.want {
			t.Errorf("%s: Certificates() = %+v, want %q", c.name, got, c.want)
		}
	}
}
