package healthcode

import (
	"testing"
	"time"

	"kineshim/internal/health"
)

// Members of 0.7.0 read and write these keys.
func TestFields_KeepTheirReleasedJSON(t *testing.T) {
	const envelope = `[{"code":"c","status":"ok","impact":"","observer":"a",`
	c := health.Condition{Code: "c", Status: health.OK, Observer: "a"}
	at := time.Date(2027, 1, 2, 3, 4, 5, 0, time.UTC)

	for want, sent := range map[string]health.Condition{
		`"siteUnreachable":true`: c.With(SiteUnreachable, true),
		`"noCarrier":true`:       c.With(NoCarrier, true),
		`"callsFrom":"10.0.0.1"`: c.With(CallsFrom, "10.0.0.1"),
		`"suspends":["x"]`:       c.Add(Suspends, "x"),
		`"defers":["x"]`:         c.Add(Defers, "x"),
		`"updates":["x"]`:        c.Add(Updates, "x"),

		`"restores":[{"claim":"a/b","at":"2027-01-02T03:04:05Z"}]`: c.Add(Restores, Restore{Claim: "a/b", At: at}),
		`"recoveries":[{"application":"a/b","obstacle":"x"}]`: c.Add(Recoveries,
			Recovery{Application: "a/b", Obstacle: "x"}),
	} {
		if got := string(health.Report{sent}.Encode("a")); got != envelope+want+"}]" {
			t.Errorf("Encode() = %s, want the key %s", got, want)
		}
	}
}
