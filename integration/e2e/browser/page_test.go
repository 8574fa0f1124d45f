package browser

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
	"github.com/chromedp/chromedp/kb"

	"kineshim/integration/harness/cluster"
	"kineshim/status/checks"
	"kineshim/status/statustext"
	"kineshim/testkit/testenv"
)

// stepTimeout is the timeout for steps that take a second on an idle machine.
const stepTimeout = 30 * time.Second

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// start runs a cluster, and waits until failover is armed.
func start(t *testing.T) *cluster.Cluster { return startNamed(t, nil) }

// startNamed is start with other member names; see cluster.Options.
func startNamed(t *testing.T, names map[string]string) *cluster.Cluster {
	t.Helper()
	var b cluster.Binaries
	var err error
	remove := func() {}
	if dir := os.Getenv("KINESHIM_BIN_DIR"); dir != "" {
		b, err = cluster.BinariesIn(dir)
	} else {
		b, remove, err = cluster.BuildTemp(t.Context())
	}
	must(t, err)
	t.Cleanup(remove)

	// On a tmpfs, no member is healthy.
	c, err := cluster.NewTemp(t.Context(), cluster.Options{Binaries: b, OnDisk: true, Names: names})
	must(t, err)
	t.Cleanup(func() {
		if err := c.Destroy(); err != nil {
			t.Error(err)
		}
	})
	must(t, c.StartAll(t.Context()))
	must(t, c.WaitArmed(t.Context()))
	return c
}

// tab is an open status page.
type tab struct {
	context.Context
	t *testing.T

	mu       sync.Mutex // guards complaints
	complain []string
}

// browser starts Chromium, and returns a function that opens pages in it.
func browser(t *testing.T) func(url string, width int64) *tab {
	t.Helper()
	path := testenv.Program(t, "chromium")
	dir, err := os.MkdirTemp("", "kineshim-browser-*") // for its temporary files
	must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.NoSandbox,
		chromedp.Env("TMPDIR="+dir, "HOME="+dir))
	allocator, end := chromedp.NewExecAllocator(t.Context(), options...)
	t.Cleanup(end)
	first, endFirst := chromedp.NewContext(allocator)
	t.Cleanup(endFirst)
	// Chromium is killed when the thread that started it exits. A thread that starts a node exits
	// with that node, so this must be a different one.
	goruntime.LockOSThread()
	must(t, chromedp.Do(first))
	return func(url string, width int64) *tab {
		ctx, end := chromedp.NewContext(first)
		t.Cleanup(end)
		p := &tab{Context: ctx, t: t}
		must(t, chromedp.Listen(ctx, p.hear))
		must(t, chromedp.Do(ctx, chromedp.EmulateViewport(width, 900), chromedp.Navigate(url+"/status")))
		return p
	}
}

// hear records the page's script errors and content security policy violations.
func (p *tab) hear(event any) {
	said := ""
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		said = (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
	case *log.EventEntryAdded:
		if e.Entry.Source == log.EntrySourceSecurity || e.Entry.Source == log.EntrySourceJavascript {
			said = e.Entry.Text
		}
	}
	if said != "" {
		p.mu.Lock()
		p.complain = append(p.complain, said)
		p.mu.Unlock()
	}
}

// run returns an action's result, or fails the test.
func (p *tab) run[T any](action chromedp.Action[T]) T {
	p.t.Helper()
	result, err := chromedp.Run(p, action)
	must(p.t, err)
	return result
}

// text is what the page shows.
func (p *tab) text() string {
	p.t.Helper()
	return p.run(chromedp.Text("body"))
}

// shows waits until the page shows all the texts.
func (p *tab) shows(texts ...string) {
	p.t.Helper()
	last := ""
	for end := time.Now().Add(stepTimeout); time.Now().Before(end); time.Sleep(50 * time.Millisecond) {
		last = p.text()
		if missing(last, texts) == "" {
			return
		}
	}
	p.t.Fatalf("the page doesn't show %q:\n%s", missing(last, texts), last)
}

func missing(text string, parts []string) string {
	for _, part := range parts {
		if !strings.Contains(text, part) {
			return part
		}
	}
	return ""
}

// picture saves a screenshot in OUT, if that is set.
func (p *tab) picture(name string) {
	p.t.Helper()
	if dir := os.Getenv("OUT"); dir != "" {
		png := p.run(chromedp.FullScreenshot(100))
		must(p.t, os.WriteFile(filepath.Join(dir, name+".png"), png, 0o644))
	}
}

func TestPage_MatchesStatusThroughFailover(t *testing.T) {
	open := browser(t)
	c := start(t)
	a, b, w := open(c.HTTPURL(cluster.A), 1100), open(c.HTTPURL(cluster.B), 390), open(c.HTTPURL(cluster.Witness), 390)
	for _, p := range []*tab{a, b} {
		p.shows("a is the primary. Automatic failover is armed.", "If a fails: b takes over",
			"If w fails: a keeps serving", "a created the cluster")
	}
	w.shows("a is the primary. Automatic failover is armed")
	a.shows("kineshim", "as seen by a", "% free")
	b.usable()
	a.picture("armed")
	b.picture("phone")

	// What the page predicts must happen.
	must(t, c.KillNode(cluster.A))
	delay, err := compare(t.Context(), c, b)
	must(t, err)
	t.Logf("b's page showed each headline of its status within %v", delay)
	b.shows("b is the primary. Automatic failover is NOT ARMED", "b took over",
		"If b fails: The datastore is unavailable until b is back", "on a: systemctl status kineshim")
	w.shows("b is the primary. Automatic failover is NOT ARMED")
	a.shows("This machine hasn't responded since")
	b.picture("not-armed")
	b.keepsSelection("systemctl status kineshim")
	must(t, c.KillNode(cluster.B))
	w.shows("DATASTORE UNAVAILABLE", "b was the last known primary")
	w.picture("witness")
	must(t, c.Start(t.Context(), cluster.A))
	a.shows("DATASTORE UNAVAILABLE", "only b is guaranteed to have every acknowledged write") // it has reconnected
	must(t, c.Start(t.Context(), cluster.B))
	for _, p := range []*tab{a, b} {
		p.shows("b is the primary. Automatic failover is armed")
	}
	for _, p := range []*tab{a, b, w} {
		if len(p.complain) > 0 {
			t.Errorf("the browser complained: %q", p.complain)
		}
	}
}

// compare follows the status of B until it serves, and returns the page's longest delay in showing
// a lasting headline.
func compare(ctx context.Context, c *cluster.Cluster, page *tab) (late time.Duration, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	headline, since, shown := "", time.Now(), true
	for ctx.Err() == nil {
		st, err := c.Status(ctx, cluster.B)
		if err != nil {
			return 0, err
		}
		if now := statustext.Overview(st, checks.Report(st)).Headline; now != headline {
			headline, since, shown = now, time.Now(), false
		}
		if !shown && strings.Contains(page.text(), headline) {
			shown, late = true, max(late, time.Since(since))
		}
		if shown && st.Serving && st.Primary == cluster.B {
			return late, nil
		}
		time.Sleep(20 * time.Millisecond)
	}
	return 0, fmt.Errorf("%w: the status is %q, shown: %t", errors.Join(ctx.Err()), headline, shown)
}

// keepsSelection selects the first command, as if to copy it, and updates another part of the page.
func (p *tab) keepsSelection(want string) {
	p.t.Helper()
	const script = `fetch("?part=view.json").then((r) => r.json()).then((view) => {
		showView(view);
		getSelection().selectAllChildren(document.querySelector("code"));
		view.clusters[0].overview.machines.pop();
		showView(view);
		return getSelection().toString();
	})`
	got := p.run(chromedp.Evaluate[string](script, chromedp.EvalAwaitPromise))
	if got != want {
		p.t.Errorf("selected: %q, want %q", got, want)
	}
}

// usable checks the page on a phone, with a keyboard and for a screen reader.
func (p *tab) usable() {
	p.t.Helper()
	p.shows("Writes per second", "an hour")
	must(p.t, chromedp.Do(p, chromedp.Focus("input[name=span]"), chromedp.KeyEvent(kb.ArrowRight)))

	chosen := p.run(chromedp.Value("input[name=span]:checked"))
	spoken := p.run(chromedp.TextContent("table[aria-label=Machines] th[scope=row]"))
	wide := p.run(chromedp.Evaluate[int]("document.documentElement.scrollWidth"))
	if chosen != "day" || !strings.Contains(spoken, "a: healthy") {
		p.t.Errorf("chosen: %q; a screen reader says: %q", chosen, spoken)
	}
	if wide > 390 {
		p.t.Errorf("the page is %d px wide on a 390 px screen", wide)
	}
}
