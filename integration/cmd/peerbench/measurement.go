package main

import (
	"context"
	"fmt"
	"runtime"
	"slices"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/audit"
	"kineshim/testkit/program"
)

const (
	// deletable is how many keys there are at least when deletes begin. The creates usually leave
	// more.
	deletable = 10_000
	// idleWatches watch prefixes in which nothing happens, through idleClients clients.
	idleWatches = 1000
	idleClients = 20
)

// measurement is a line in progress on one contestant.
type measurement struct {
	*contestant
	l        line
	server   *benchmark.Server // for the load
	watched  *benchmark.Server // for watches
	releases []func()
	sum      benchmark.Result
	cpu      map[string]time.Duration // of the contestant's processes
}

func (m *measurement) end() {
	for _, release := range slices.Backward(m.releases) {
		release()
	}
}

// runLine measures a line as often as requested, and reports each system's medians.
func (b *bench) runLine(ctx context.Context, l line, t timing) error {
	all := map[string][]result{}
	for range b.runs {
		results, err := b.measureLine(ctx, l, t)
		if err != nil {
			return err
		}
		for _, r := range results {
			all[r.System] = append(all[r.System], r)
		}
	}

	for _, c := range b.contestants {
		if len(all[c.name]) == 0 {
			continue
		}
		r := medianOf(all[c.name])
		b.results = append(b.results, r)
		if err := b.enc.Encode(r); err != nil {
			return err
		}
		fmt.Fprintln(b.out, r)
	}
	return nil
}

// measureLine measures a line on all systems, slice by slice in turn.
func (b *bench) measureLine(ctx context.Context, l line, t timing) (results []result, _ error) {
	var runs []*measurement
	for _, c := range b.contestants {
		r := &measurement{contestant: c, l: l, cpu: map[string]time.Duration{}}
		defer r.end()
		takesPart, err := r.prepare(ctx)
		if err != nil {
			return nil, fmt.Errorf("%s: %w", c.name, err)
		}
		if takesPart {
			runs = append(runs, r)
		}
	}
	for slice := range t.slices {
		order := slices.Clone(runs)
		if slice%2 == 1 { // so that a system isn't always measured while the same other one still writes
			slices.Reverse(order)
		}
		for _, r := range order {
			r.slice(ctx, t)
		}
	}
	for _, r := range runs {
		results = append(results, r.result(ctx))
	}
	return results, ctx.Err()
}

// prepare creates what a line needs before its first slice. It returns false if the system can't
// take part.
func (m *measurement) prepare(ctx context.Context) (bool, error) {
	var err error
	if m.server, err = m.dial(ctx); err != nil {
		return false, err
	}
	m.releases = append(m.releases, m.server.Close)
	switch m.l.op {
	case opWatchSame, opCachedSame:
		m.watched = m.server
	case opWatchOther, opCachedOther, opGetOther, opCreateOther:
		address, release, err := m.other(ctx)
		if release != nil {
			m.releases = append(m.releases, release)
		}
		if err != nil || address == "" {
			return false, err
		}
		other, err := benchmark.Dial(address)
		if err != nil {
			return false, err
		}
		m.releases = append(m.releases, other.Close)
		if m.l.op == opWatchOther || m.l.op == opCachedOther {
			m.watched = other
		} else {
			m.server = other
		}
	case opCreateIdle:
		return true, m.openIdle(ctx)
	case opDelete:
		return true, m.createDeletable(ctx)
	}
	if m.watched != nil {
		m.events(timing{}).Run(ctx) // kine's watches read all that earlier lines wrote
	}
	return true, nil
}

// createDeletable creates the keys that earlier lines didn't.
func (m *measurement) createDeletable(ctx context.Context) error {
	more := make([]benchmark.Key, max(0, deletable-len(m.keys.created)))
	err := m.server.Fill(ctx, len(more), valueBytes, func(i int) *benchmark.Key {
		more[i].Name = m.keys.freshKey()
		return &more[i]
	})
	m.keys.created = append(m.keys.created, more...)
	return err
}

func (m *measurement) events(t timing) benchmark.Events {
	return benchmark.Events{Writes: m.server, Watches: m.watched, Prefix: watchPrefix, PerSecond: float64(m.l.rate),
		ValueBytes: valueBytes,
		Warm:       t.warm, Window: t.window}
}

// openIdle opens watches in which nothing happens.
func (m *measurement) openIdle(ctx context.Context) error {
	address, err := m.address(ctx)
	if err != nil {
		return err
	}
	for i := range idleClients {
		client, err := audit.Dial("http://" + address)
		if err != nil {
			return err
		}
		m.releases = append(m.releases, func() { _ = client.Close() })
		for j := range idleWatches / idleClients {
			// returns when it is created
			client.Watch(ctx, fmt.Sprintf("/registry/idle/ns-%02d-%02d/", i, j), clientv3.WithPrefix())
		}
	}
	return ctx.Err()
}

// slice measures a slice.
func (m *measurement) slice(ctx context.Context, t timing) {
	runtime.GC() // so that the generator's garbage collection doesn't slow down another system
	before := m.used()
	switch m.l.op {
	case opWatchSame, opWatchOther:
		m.sum.Add(m.events(t).Run(ctx))
	case opCachedSame, opCachedOther:
		m.sum.Add(benchmark.CachedGets{Writes: m.server, Reads: m.watched, Workers: m.l.workers, ValueBytes: valueBytes,
			Warm: t.warm, Window: t.window}.Run(ctx))
	default:
		m.sum.Add(benchmark.Load{Server: m.server, Workers: m.l.workers, Do: m.keys.operation(m.l),
			Warm: t.warm, Window: t.window, Grace: t.grace}.Run(ctx))
	}
	for process, used := range since(before, m.used()) {
		m.cpu[process] += used
	}
}

// used returns the CPU time of the system's processes, including children that have exited, such as
// PostgreSQL's short sessions.
func (c *contestant) used() map[string]time.Duration {
	sum := map[string]time.Duration{}
	for process, pids := range c.processes() {
		for _, pid := range pids {
			used, _ := program.CPUWithEnded(pid) // it may have exited
			sum[process] += used
		}
	}
	return sum
}

// since returns what was used between two calls of used. Processes that have exited are missing
// from the second one.
func since(before, now map[string]time.Duration) map[string]time.Duration {
	out := map[string]time.Duration{}
	for process := range now {
		out[process] = max(0, now[process]-before[process])
	}
	return out
}
