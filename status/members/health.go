package members

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/internal/record"
	"kineshim/internal/timers"
	"kineshim/status/alarm"
	"kineshim/status/collector"
	"kineshim/status/routes"
)

const (
	// The other members are asked for their reports every pollEvery. For busyFor after a change, that is
	// every pollOften.
	pollEvery, pollOften, busyFor = 5 * time.Second, 500 * time.Millisecond, 15 * time.Second
	// maxReportAge allows for a round in which another member doesn't answer.
	maxReportAge = 15 * time.Second
)

// Health builds a member's reports, from its own observations and those of the others. It is safe for
// concurrent use.
type Health struct {
	list      *List
	collector collector.Collector
	routes    routes.Watcher

	mu sync.Mutex // guards the fields below
	// others and their reports are from askedAt.
	others  []alarm.Other
	reports map[string]health.Report
	askedAt time.Time
	// latest is the last result of Report, from builtAt.
	latest  health.Report
	builtAt time.Time
}

// buffers hold the collector's input, which is large, and needed several times a second.
var buffers = sync.Pool{New: func() any { return new([]health.Condition) }}

// NewHealth starts nothing.
func NewHealth(l *List) *Health {
	return &Health{list: l, collector: collector.Collector{Self: l.id.Name}}
}

// Run asks the other members until ctx is canceled. It calls report regularly, which keeps the ages current.
func (h *Health) Run(ctx context.Context, report func() health.Report) {
	var last string
	var changed, asked time.Time
	known := map[string]knownReport{}
	for {
		voter := h.list.voter.Load()
		_, applied := voter.Record()
		r := report()
		if now := fmt.Sprint(applied, voter.Status().LeaderName, r.Problems().Keys(), r.Healthy()); now != last {
			last, changed = now, time.Now()
		}
		if time.Since(changed) < busyFor || time.Since(asked) >= pollEvery {
			asked = time.Now()
			h.ask(known)
		}
		if !timers.Sleep(ctx, timers.Align(pollOften)) {
			return
		}
	}
}

// WatchRoutes checks the routes to the other members until ctx is canceled.
func (h *Health) WatchRoutes(ctx context.Context, resolve routes.Resolve) {
	h.routes.Run(ctx, h.list.id.Name, h.list.voter.Load().OtherAddresses, resolve)
}

// ask asks the other members once, and updates known, which is by name.
func (h *Health) ask(known map[string]knownReport) {
	query := func(m record.Member) string { return known[m.Name].query() }

	var others []alarm.Other
	reports, began := map[string]health.Report{}, time.Now()
	for _, a := range h.list.voter.Load().SideChannel().AskAlarms(query) {
		other := alarm.NewOther(a.Member, a.Answered, a.Answer)
		if a.Report != nil {
			var err error
			reports[a.Name], known[a.Name], err = known[a.Name].decode(a.Report)
			other.Answered = err == nil // otherwise its conditions are unknown, rather than unsupported
		}
		others = append(others, other)
	}

	h.mu.Lock()
	defer h.mu.Unlock()
	h.others, h.reports, h.askedAt = others, reports, began
}

// Others returns the other members' recent answers. known is false if they haven't been asked.
func (h *Health) Others() (_ []alarm.Other, reports map[string]health.Report, known bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if time.Since(h.askedAt) > maxReportAge {
		return nil, nil, false
	}
	return h.others, h.reports, true
}

// Report completes this member's observations with what every voter observes, and with those of the others.
func (h *Health) Report(own []health.Condition, failures []alarm.Failure) health.Report {
	others, reports, _ := h.Others()
	h.mu.Lock()
	age := time.Since(h.askedAt)
	h.mu.Unlock()

	buffer := buffers.Get().(*[]health.Condition)
	defer buffers.Put(buffer)
	own = append((*buffer)[:0], own...)
	own = append(own, alarm.Delivery(h.list.id.Self().Member, failures))
	own = append(own, h.routes.Conditions()...)

	var primary string
	if voter := h.list.voter.Load(); voter != nil {
		rec, _ := voter.Record()
		primary = rec.Primary
		// Armed means that every connection that a failover needs works.
		if !health.Report(own).Armed() && !reports[primary].Armed() {
			own = withMoves(own, h.list.id, voter.Moves())
			explainAbsence(own, h.list.id.Self().At(voter.OwnAddress()), reports)
		}
		for name, probe := range voter.Status().Probes {
			if probe.Reachable {
				own = append(own, volatile(name, probe.Warning))
			}
		}
	}

	var all []collector.Member
	for _, m := range h.list.All() {
		one := collector.Member{Name: m.Name, Server: m.Role == record.Data, Primary: m.Name == primary}
		if slices.ContainsFunc(others, func(o alarm.Other) bool { return o.Name == m.Name && o.Answered }) {
			one.Answered, one.Report, one.Age = true, reports[m.Name], age
		}
		all = append(all, one)
	}
	*buffer = own

	now := time.Now()
	r := h.collector.Collect(now, own, all)
	h.mu.Lock()
	defer h.mu.Unlock()
	h.latest, h.builtAt = r, now
	return r
}

// Recent returns the last report, unless Run is overdue with the next one: then it calls report. It is
// for periodic displays, and not for alarms.
func (h *Health) Recent(report func() health.Report) health.Report {
	h.mu.Lock()
	latest, age := h.latest, time.Since(h.builtAt)
	h.mu.Unlock()

	if age > pollOften+timers.Every {
		return report()
	}
	return latest
}

func volatile(name, warning string) health.Condition {
	return health.FailIf(warning != "", healthcode.VoterVolatile, name, observed.VolatileState{Warning: warning})
}
