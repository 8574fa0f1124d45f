package browser

import (
	"fmt"
	"slices"
	"testing"

	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"kineshim/enroll/sites"
	"kineshim/integration/harness/cluster"
	"kineshim/internal/config/reload"
	"kineshim/testkit/baresite"
	"kineshim/testkit/testenv"
)

func addSite(t *testing.T, c *cluster.Cluster, name string) *baresite.Site {
	t.Helper()
	site, err := baresite.New(c.Dir(), fmt.Sprintf("127.0.0.1:%d", c.Ports(cluster.Witness).Raft))
	must(t, err)
	t.Cleanup(func() { must(t, site.Stop()) })

	must(t, c.Join(t.Context(), cluster.Witness, site.Enrolment))
	must(t, sites.SetName(c.DataDir(cluster.Witness), site.ID, name))
	_, err = reload.RequestRescan(t.Context(), c.DataDir(cluster.Witness))
	must(t, err)
	return site
}

// lists waits until the page has a line for exactly these sites, in this order.
func (p *tab) lists(want ...string) {
	p.t.Helper()
	const script = `[...document.querySelectorAll(".site strong")].map((e) => e.textContent)`
	testenv.Within(p.t, stepTimeout, "the page lists the sites", func() error {
		got, err := chromedp.Run(p, chromedp.Evaluate[[]string](script))
		if err != nil || slices.Equal(got, want) {
			return err
		}
		return fmt.Errorf("got %q; want %q", got, want)
	})
}

func (p *tab) holds(expression string) {
	p.t.Helper()
	if !p.run(chromedp.Evaluate[bool](expression)) {
		p.t.Errorf("false: %s", expression)
	}
}

func TestPage_ListsSitesWorstFirst(t *testing.T) {
	open := browser(t)
	c := start(t)
	first, err := sites.List(c.DataDir(cluster.Witness))
	must(t, err)
	unnamed := first[0].Cluster

	phone, desk := open(c.HTTPURL(cluster.Witness), 390), open(c.HTTPURL(cluster.Witness), 1100)
	desk.shows("a is the primary")
	desk.lists()

	const markup = "<img src=x> & Co"
	addSite(t, c, "Oslo") // its servers never start
	zurich := addSite(t, c, "Zürich")
	for _, site := range []*baresite.Site{zurich, addSite(t, c, "Berlin"), addSite(t, c, markup)} {
		must(t, site.Start(t.Context()))
	}
	must(t, c.KillNode(cluster.B))
	desk.lists(unnamed, "Oslo", markup, "Berlin", "Zürich")

	// The keyboard's focus follows a line that moves.
	desk.run(chromedp.Focus("#site-" + zurich.ID))
	must(t, zurich.Stop())
	for _, p := range []*tab{desk, phone} {
		p.lists("Zürich", unnamed, "Oslo", markup, "Berlin")
		p.shows("5 sites: 1 failing or unreachable, 1 degraded, 1 unknown, 2 healthy.")
		p.holds("document.documentElement.scrollWidth <= innerWidth")
	}
	desk.holds(`[...document.querySelectorAll(".site")].every((e) => e.offsetHeight < 40)`)
	phone.picture("sites-phone")
	desk.picture("sites")

	_, err = chromedp.RunResponse(desk, chromedp.KeyEvent(kb.Enter))
	must(t, err)
	desk.shows("Zürich, cluster "+zurich.ID, "check the site's uplink", "a created the cluster",
		"the site has been unreachable from the witness for")
	desk.picture("site")
	_, err = chromedp.RunResponse(desk, chromedp.Click("a.back"))
	must(t, err)
	must(t, zurich.Start(t.Context()))
	desk.lists(unnamed, "Oslo", markup, "Berlin", "Zürich")

	if complaints := slices.Concat(desk.complain, phone.complain); len(complaints) > 0 {
		t.Errorf("the browser complained: %q", complaints)
	}
}
