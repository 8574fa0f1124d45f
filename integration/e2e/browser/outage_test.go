package browser

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/chromedp/chromedp"

	"kineshim/integration/harness/cluster"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/status/words"
)

// recordedAfter is well over the time that an outage must last to enter the journal: 3 s, and up to
// 2 s until the next observation.
const recordedAfter = 10 * time.Second

var exampleNames = map[string]string{cluster.A: "node1", cluster.B: "node2", cluster.Witness: "witness"}

// unfold opens the Details of all causes.
func (p *tab) unfold() {
	p.t.Helper()
	p.run(chromedp.Evaluate[chromedp.Void](
		`document.querySelectorAll(".cause details").forEach((d) => { d.open = true })`))
}

func TestPage_ShowsAndExplainsOutage(t *testing.T) {
	open := browser(t)
	c := startNamed(t, exampleNames)
	desk, phone := open(c.HTTPURL(cluster.B), 1100), open(c.HTTPURL(cluster.B), 390)
	desk.shows("Automatic failover is armed")
	desk.picture("healthy")

	must(t, c.Kill(cluster.Witness))
	desk.shows("NOT ARMED", "in sync", "automatic failover was disarmed")
	desk.picture("witness-down")

	must(t, c.KillNode(cluster.A))
	desk.shows("DATASTORE UNAVAILABLE", "the datastore has been unavailable for",
		"Reason at the time: witness is unreachable.")
	time.Sleep(recordedAfter)
	desk.picture("outage")
	phone.picture("outage-phone")

	explanation, _ := words.Explain(health.Manual(""), healthcode.MemberUnreachable)
	for _, p := range []*tab{desk, phone} {
		p.unfold()
		p.shows(explanation.Meaning, strings.ReplaceAll(explanation.Remedy, "`", ""), explanation.Pages[0])
		p.holds("document.documentElement.scrollWidth <= innerWidth")
	}
	desk.picture("outage-details")
	phone.picture("outage-details-phone")

	// The witness was down, and learns of the outage from node2.
	must(t, c.Start(t.Context(), cluster.A))
	must(t, c.Start(t.Context(), cluster.Witness))
	witness := open(c.HTTPURL(cluster.Witness), 1100)
	for _, p := range []*tab{witness, desk} {
		p.shows("Automatic failover is armed", "the datastore was unavailable for")
		p.holds(`!document.querySelector(".outage.bad")`)
	}
	desk.picture("after-outage")
	witness.picture("after-outage-witness")

	// Names and messages stay text.
	desk.holds(`(() => {
		const markup = "<img src=x>";
		const made = [entry({ at: 0, title: markup, why: markup, phases: [markup], outage: "over" }),
			explanation({ meaning: markup, remedy: markup, pages: [markup] }, markup)];
		return made.every((e) => e.textContent.includes(markup) && !e.querySelector("img"));
	})()`)

	if complaints := slices.Concat(desk.complain, phone.complain, witness.complain); len(complaints) > 0 {
		t.Errorf("the browser complained: %q", complaints)
	}
}
