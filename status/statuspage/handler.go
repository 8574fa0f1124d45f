package statuspage

import (
	"bytes"
	"context"
	"embed"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"strings"
	"time"

	"kineshim/internal/health"
)

//go:embed assets
var assets embed.FS

const (
	// pollInterval is how often a stream checks for changes.
	pollInterval = 250 * time.Millisecond
	// keepAliveInterval is how often an idle stream sends an event, so the page can detect a dead
	// machine.
	keepAliveInterval = 5 * time.Second
	// sendTimeout closes a stream whose browser has stopped reading.
	sendTimeout = 5 * time.Second
	// maxStreams limits the number of open pages.
	maxStreams = 32
)

// Page serves the status page under /status.
type Page struct {
	// View returns view.json. It must not block.
	View func() View
	// Live returns what an open page shows, with the history by cluster. cluster is the ID in the page's
	// URL, if there is one. It must not block.
	Live func(cluster string) (View, map[string][]Entry)
	// Manual is where this machine has the pages that messages cite.
	Manual health.Manual
	// Plots may be nil.
	Plots  *Plots
	Access Access

	streams, wrong chan struct{}
}

// Handler returns the page's routes. Event streams close when ctx is canceled.
func (p *Page) Handler(ctx context.Context) http.Handler {
	p.streams, p.wrong = make(chan struct{}, maxStreams), make(chan struct{}, wrongPasswords)
	parts := map[string]http.HandlerFunc{
		"":          asset("page.html", "text/html; charset=utf-8"),
		"page.css":  asset("page.css", "text/css; charset=utf-8"),
		"page.js":   asset("page.js", "text/javascript; charset=utf-8"),
		"view.json": func(w http.ResponseWriter, _ *http.Request) { sendJSON(w, encode(p.View())) },
		"plots.json": func(w http.ResponseWriter, _ *http.Request) {
			if p.Plots == nil {
				http.Error(w, "a witness has no plots", http.StatusNotFound)
				return
			}
			sendJSON(w, p.Plots.encode())
		},
		"events": func(w http.ResponseWriter, r *http.Request) { p.stream(ctx, w, r) },
	}
	mux := http.NewServeMux()
	mux.HandleFunc("GET /", func(w http.ResponseWriter, r *http.Request) {
		if name, ok := partOf(r.URL); ok && parts[name] != nil {
			parts[name](w, r)
			return
		}
		http.NotFound(w, r)
	})
	return p.guard(mux)
}

// asset serves an embedded file.
func asset(name, contentType string) http.HandlerFunc {
	content, err := assets.ReadFile("assets/" + name)
	if err != nil {
		panic(err) // it is embedded
	}
	return func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", contentType)
		http.ServeContent(w, r, "", time.Time{}, bytes.NewReader(content))
	}
}

// partOf returns which part of the page a URL names: /status/NAME or /status?part=NAME, after any
// prefix that a reverse proxy has left in the path. The page itself uses the second form, which
// works under whatever path a proxy publishes it.
func partOf(u *url.URL) (name string, ok bool) {
	dir, last := path.Split(strings.TrimSuffix(u.Path, "/"))
	if last == "status" {
		return u.Query().Get("part"), true
	}
	return last, strings.HasSuffix(dir, "/status/")
}

// Beside routes the page's URLs to page, and all others to others.
func Beside(others, page http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if _, ok := partOf(r.URL); ok {
			page.ServeHTTP(w, r)
			return
		}
		others.ServeHTTP(w, r)
	})
}

// policy keeps browsers from running anything but the page's own script.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; " +
	"frame-ancestors 'none'; base-uri 'none'; form-action 'none'"

// guard sets security headers and enforces Access.
func (p *Page) guard(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h := w.Header()
		h.Set("Content-Security-Policy", policy)
		h.Set("X-Content-Type-Options", "nosniff")
		h.Set("Referrer-Policy", "no-referrer")
		h.Set("Cross-Origin-Resource-Policy", "same-origin")
		h.Set("Cache-Control", "no-store")
		switch err := p.Access.check(r); {
		case err == nil:
			next.ServeHTTP(w, r)
		case errors.Is(err, errPasswordRequired):
			if _, _, tried := r.BasicAuth(); tried && !p.slowDown(r.Context()) {
				http.Error(w, "too many wrong passwords at the same time: try again", http.StatusTooManyRequests)
				return
			}
			h.Set("WWW-Authenticate", `Basic realm="kineshim", charset="UTF-8"`)
			http.Error(w, err.Error(), http.StatusUnauthorized)
		default:
			http.Error(w, err.Error(), http.StatusForbidden)
		}
	})
}

// slowDown waits before a wrong password is answered. It returns false if too many wait.
func (p *Page) slowDown(ctx context.Context) bool {
	select {
	case p.wrong <- struct{}{}:
	default:
		return false
	}
	defer func() { <-p.wrong }()
	select {
	case <-time.After(wrongPause):
	case <-ctx.Done():
	}
	return true
}

func encode(v any) []byte {
	b, err := json.Marshal(v)
	if err != nil {
		panic(err) // these types can always be encoded
	}
	return b
}

func sendJSON(w http.ResponseWriter, b []byte) {
	w.Header().Set("Content-Type", "application/json")
	_, _ = w.Write(b) // the browser may have disconnected
}

func (p *Page) live(cluster string) (View, map[string][]Entry) {
	view, history := p.Live(cluster)
	for i := range view.Clusters {
		view.Clusters[i].explain(p.Manual)
	}
	return view, history
}

// stream sends the view and the history whenever they change, as server-sent events.
func (p *Page) stream(ctx context.Context, w http.ResponseWriter, r *http.Request) {
	select {
	case p.streams <- struct{}{}:
		defer func() { <-p.streams }()
	default:
		http.Error(w, fmt.Sprintf("%d pages are open: close one", maxStreams), http.StatusServiceUnavailable)
		return
	}
	w.Header().Set("Content-Type", "text/event-stream")
	w.Header().Set("X-Accel-Buffering", "no") // nginx buffers responses by default
	out := http.NewResponseController(w)
	send := func(event string, data []byte) error {
		if err := out.SetWriteDeadline(time.Now().Add(sendTimeout)); err != nil {
			return err
		}
		if _, err := fmt.Fprintf(w, "event: %s\ndata: %s\n\n", event, data); err != nil {
			return err
		}
		return out.Flush()
	}
	err := out.SetReadDeadline(time.Time{}) // the server's deadline would cancel the request
	poll := time.NewTicker(pollInterval)
	defer poll.Stop()
	last, sent := map[string][]byte{}, time.Now()
	for err == nil {
		changed := false
		view, history := p.live(r.URL.Query().Get("cluster"))
		for event, now := range map[string][]byte{"view": encode(view), "history": encode(history)} {
			if !bytes.Equal(now, last[event]) {
				err, changed = errors.Join(err, send(event, now)), true
				last[event] = now
			}
		}
		if !changed && time.Since(sent) >= keepAliveInterval {
			err, changed = send("alive", []byte("{}")), true
		}
		if changed {
			sent = time.Now()
		}
		select {
		case <-poll.C:
		case <-r.Context().Done():
			return
		case <-ctx.Done():
			return
		}
	}
}
