package nodemetrics

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"kineshim/internal/health/appstatus"
)

// scrape returns the values of some metrics by their labels' values, in the order of the labels' names.
func scrape(t *testing.T, s Sample, names ...string) map[string]float64 {
	all, values := families(t, New(func() Sample { return s })), map[string]float64{}
	for _, name := range names {
		for _, m := range all["kineshim_"+name].GetMetric() {
			parts := []string{name}
			for _, l := range m.Label {
				parts = append(parts, l.GetValue())
			}
			values[strings.Join(parts, " ")] = m.GetGauge().GetValue()
		}
	}
	return values
}

func TestApplicationMetrics_EscapeNamesAndNeverGuess(t *testing.T) {
	const odd = "a/\"}\\\n"
	s := Sample{
		Applications: []appstatus.Application{
			{Name: "a/web", Kind: "Deployment", State: appstatus.AppUp, IfFails: appstatus.Recovers},
			{Name: "a/web", Kind: "StatefulSet", State: appstatus.AppNotReady},
			{Name: "a/unseen", Kind: "Pod", State: appstatus.AppUnknown},
			{Name: odd + "\xff", Kind: "Pod", State: appstatus.AppUp, IfFails: "new words"},
		},
		ClaimBackups: map[string]time.Time{odd: time.Unix(5, 0), "a/never": {}},
	}
	want := map[string]float64{
		"application_up a/web Deployment":                           1,
		"application_up a/web StatefulSet":                          0,
		"application_up " + odd + "\uFFFD Pod":                      1,
		"application_info a/web recovers_from_backup Deployment up": 1,
		"application_info a/web unknown StatefulSet not_ready":      1,
		"application_info a/unseen unknown Pod unknown":             1,
		"application_info " + odd + "\uFFFD unknown Pod up":         1,
		"claim_backup_timestamp_seconds " + odd:                     5,
		"claim_backup_timestamp_seconds a/never":                    0,
	}
	got := scrape(t, s, "application_up", "application_info", "claim_backup_timestamp_seconds")
	if diff := cmp.Diff(want, got); diff != "" {
		t.Error(diff)
	}
}

func TestApplicationMetrics_LimitKeepsProblemsAndTheSameSeries(t *testing.T) {
	const count = 5000
	s := Sample{ClaimBackups: map[string]time.Time{}}
	for i := range count {
		name := fmt.Sprintf("a/%04d", i)
		s.Applications = append(s.Applications,
			appstatus.Application{Name: name, Kind: "Pod", State: appstatus.AppUp, IfFails: appstatus.Moves})
		s.ClaimBackups[name] = time.Now().Add(-rand.N(time.Hour))
	}
	s.Applications[4999].State, s.Applications[4998].IfFails = appstatus.AppDown, appstatus.StaysDown
	s.ClaimBackups["a/4999"], s.ClaimBackups["a/4998"] = time.Time{}, time.Now().Add(-50*time.Hour)
	rand.Shuffle(count, func(i, j int) { s.Applications[i], s.Applications[j] = s.Applications[j], s.Applications[i] })

	got := scrape(t, s, "application_up", "claim_backup_timestamp_seconds")
	for i := range count {
		_, hasApplication := got[fmt.Sprintf("application_up a/%04d Pod", i)]
		_, hasClaim := got[fmt.Sprintf("claim_backup_timestamp_seconds a/%04d", i)]
		if want := i < maxListed-2 || i >= count-2; hasApplication != want || hasClaim != want {
			t.Fatalf("number %d: application %v, claim %v; want %v", i, hasApplication, hasClaim, want)
		}
	}

	want := map[string]float64{
		"metrics_left_out applications": 4500, "metrics_left_out claims": 4500, "metrics_left_out databases": 0,
	}
	if diff := cmp.Diff(want, scrape(t, s, "metrics_left_out")); diff != "" {
		t.Error(diff)
	}
}
