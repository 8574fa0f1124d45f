package healthcheck

import (
	"context"
	"encoding/json"
	"net"
	"net/http"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/alarm"
	"kineshim/internal/health/statuspage"
	"kineshim/testkit/wait"
)

const (
	sampleEvery = time.Second
	// askTimeout limits a request for a report, and a client's attempt.
	askTimeout = 3 * time.Second
)

// Source is where samples come from. Its functions are called concurrently.
type Source struct {
	// Members connect to the members' http_listen, by name.
	Members map[string]func(context.Context) (net.Conn, error)
	// Clients try the test's own clients, by the kind of alarm that covers them.
	Clients map[alarm.Kind]func(context.Context) error
	// Messages returns the alarms that have arrived since the last call. It may be nil.
	Messages func() []alarm.Message
}

// Watch checks samples in the background. stop returns the result, and may be called again.
func Watch(ctx context.Context, src Source) (stop func() *Checker) {
	ctx, cancel := context.WithCancel(ctx)
	var (
		c       Checker
		running sync.WaitGroup
	)
	running.Go(func() {
		for wait.For(ctx, sampleEvery) {
			if s := src.sample(ctx); ctx.Err() == nil {
				c.Add(s)
			}
		}
	})
	return func() *Checker {
		cancel()
		running.Wait()
		return &c
	}
}

func (src Source) sample(ctx context.Context) Sample {
	ctx, cancel := context.WithTimeout(ctx, askTimeout)
	defer cancel()
	s := Sample{At: time.Now(), Reports: map[string]health.Report{}}
	if src.Messages != nil {
		s.Messages = src.Messages()
	}
	var (
		mu  sync.Mutex // guards s
		all sync.WaitGroup
	)
	for name, dial := range src.Members {
		all.Go(func() {
			r, err := report(ctx, dial)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				s.Silent = append(s.Silent, name)
			} else if r != nil {
				s.Reports[name] = r
			}
		})
	}
	for kind, try := range src.Clients {
		all.Go(func() {
			err := try(ctx)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				s.Failing = append(s.Failing, kind)
			}
		})
	}
	all.Wait()
	return s
}

// report returns nil for an older release, and for a page with a password.
func report(ctx context.Context, dial func(context.Context) (net.Conn, error)) (health.Report, error) {
	q, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://localhost/status/view.json", nil)
	if err != nil {
		return nil, err
	}
	a, err := (&http.Transport{
		DisableKeepAlives: true,
		DialContext:       func(context.Context, string, string) (net.Conn, error) { return dial(ctx) },
	}).RoundTrip(q)
	if err != nil {
		return nil, err
	}
	defer a.Body.Close()
	var v statuspage.View
	if a.StatusCode != http.StatusOK {
		return nil, nil
	}
	if err := json.NewDecoder(a.Body).Decode(&v); err != nil || len(v.Clusters) == 0 {
		return nil, err
	}
	return v.Clusters[0].Conditions, nil
}
