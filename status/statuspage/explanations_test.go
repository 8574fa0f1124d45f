package statuspage

import (
	"bytes"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/overview"
	"kineshim/status/words"

	"github.com/google/go-cmp/cmp"
)

const manual = health.Manual("/usr/share/doc/kineshim")

// pageOf returns a page that shows a report.
func pageOf(r health.Report) *Page {
	view := func() View {
		var c Cluster
		c.Show(r, overview.Facts{})
		return View{Clusters: []Cluster{c}}
	}
	return &Page{Manual: manual, View: view, Live: func(string) (View, map[string][]Entry) { return view(), nil }}
}

func reportWith(own ...health.Condition) health.Report {
	own = slices.Concat(own, healthtest.Passed("a"))
	return (&collector.Collector{Self: "a"}).Collect(time.Now(), own, []collector.Member{{Name: "a", Server: true}})
}

func TestLive_ExplainsEachFailingCode(t *testing.T) {
	for _, check := range healthcode.Checks {
		view, _ := pageOf(healthtest.Report(check)).live("")

		want, _ := words.Explain(manual, check.Code)
		if diff := cmp.Diff([]Explanation{{check.Code, want}}, view.Clusters[0].Explanations); diff != "" {
			t.Errorf("%s: %s", check.Code, diff)
		}
	}
}

// An outage also disarms failover, so both are explained side by side.
func TestLive_ExplanationsHoldDuringOutage(t *testing.T) {
	outage := health.Fail(health.DatastoreUnavailable, "", nil).Say("It fails.")
	view, _ := pageOf(reportWith(outage, healthtest.Failover(false))).live("")

	if shown := fmt.Sprint(view.Clusters[0].Explanations); strings.Contains(shown, "datastore works") {
		t.Errorf("explanations = %s", shown)
	}
}

func TestLive_ExplainsUnknownCodes(t *testing.T) {
	later := health.Fail("later_check", "", nil).Say("It fails.")
	view, _ := pageOf(reportWith(health.Unsure(healthcode.DiskTrouble, "a", nil), later)).live("")

	disk, _ := words.Explain(manual, healthcode.DiskTrouble)
	want := []Explanation{{healthcode.DiskTrouble, disk}, {Code: later.Code}}
	if diff := cmp.Diff(want, view.Clusters[0].Explanations); diff != "" {
		t.Error(diff)
	}
}

func TestLive_LocatesPagesOnlyForTheBrowser(t *testing.T) {
	const step = "see docs/recover/emergency.md"
	failing := health.Fail(healthcode.DiskTrouble, "a", nil).Say("It fails.").Because(step + " for why").Do(step)
	p := pageOf(reportWith(failing))

	view, _ := p.live("")
	want := []string{"see /usr/share/doc/kineshim/docs/recover/emergency.md"}
	if got := view.Clusters[0].Overview.Causes[0].Do; !slices.Equal(got, want) {
		t.Errorf("steps = %q, want %q", got, want)
	}

	if sent := encode(p.View()); bytes.Contains(sent, []byte(manual)) {
		t.Errorf("view.json has this machine's paths: %s", sent)
	}
}
