package browser

import (
	"net/http/httptest"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/chromedp/chromedp"

	"kineshim/status/overview"
	"kineshim/status/statuspage"
)

func TestPage_ShowsPlansAndFoldsLastResorts(t *testing.T) {
	const restore, replace = "sudo shimctl volumes restore shop/data.db", "shimctl node replace node1"
	var fate atomic.Value
	fate.Store("recovering, 40%")

	live := func(string) (statuspage.View, map[string][]statuspage.Entry) {
		o := overview.Overview{
			State: overview.Bad,
			Causes: []overview.Cause{
				{State: overview.Bad, Summary: "node1 is unreachable.", Fallbacks: []string{"if it is lost: " + replace}},
			},
			Plans: []overview.Plan{
				{State: overview.Warn, Applications: []string{"shop/web"}, Fate: fate.Load().(string)},
				{State: overview.Bad, Applications: []string{"shop/db"}, Fate: "stays down", Do: []string{"run: " + restore}},
			},
		}
		return statuspage.View{Clusters: []statuspage.Cluster{{Overview: o}}}, map[string][]statuspage.Entry{}
	}
	server := httptest.NewServer((&statuspage.Page{Live: live}).Handler(t.Context()))
	t.Cleanup(server.Close)

	p := browser(t)(server.URL, 390)
	p.shows("node1 is unreachable.", "shop/web: recovering, 40%", "shop/db: stays down", restore)
	if text := p.text(); strings.Contains(text, replace) {
		t.Errorf("the last resort isn't folded away:\n%s", text)
	}

	// A command can be copied while another plan changes.
	p.run(chromedp.Evaluate[chromedp.Void](`getSelection().selectAllChildren(document.querySelector(".plan code"))`))
	fate.Store("recovering, 50%")
	p.shows("recovering, 50%")
	if got := p.run(chromedp.Evaluate[string]("getSelection().toString()")); got != restore {
		t.Errorf("selected: %q, want %q", got, restore)
	}

	p.unfold()
	p.shows(replace)
	if text := p.text(); strings.Index(text, replace) < strings.Index(text, restore) {
		t.Errorf("the server is replaced before its volumes are restored:\n%s", text)
	}
}
