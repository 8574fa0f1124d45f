package healthcheck

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/status/alarm"
	"kineshim/status/statuspage"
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
	// ReportsOptional says at the end whether the scenario may have had no reports, because it ran no
	// members, or only older releases. nil means no.
	ReportsOptional func() bool
}

// Watch checks samples in the background. stop returns the result, and may be called again. Call it
// before the members are shut down.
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
	return sync.OnceValue(func() *Checker {
		cancel()
		running.Wait()
		src.requireReports(context.WithoutCancel(ctx), &c)
		return &c
	})
}

// requireReports fails a check that has checked nothing. It first asks the members once more, because a
// short scenario may end before the first sample.
func (src Source) requireReports(ctx context.Context, c *Checker) {
	if c.Reports > 0 || src.ReportsOptional != nil && src.ReportsOptional() {
		return
	}
	last := Source{Members: src.Members}.sample(ctx)
	c.Add(last)
	if c.Reports == 0 {
		c.violate(fmt.Sprintf("no member has returned a report, so nothing was checked; %d of %d don't answer",
			len(last.Silent), len(src.Members)))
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
			} else if len(r) > 0 {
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
