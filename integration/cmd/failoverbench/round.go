package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"google.golang.org/grpc"

	"kineshim/integration/benchmark"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/clusterload"
	"kineshim/integration/harness/watchcheck"
	"kineshim/testkit/wait"
)

const (
	think         = 5 * time.Millisecond
	renewEvery    = 50 * time.Millisecond
	requestWithin = 10 * time.Second // each request's own deadline, as long as kube-apiserver's clients wait
	warmUp        = 700 * time.Millisecond
	coolDown      = 500 * time.Millisecond
	recoverWithin = 60 * time.Second
	checkWithin   = time.Minute
	// lingerFor is how long a lingering primary has until its outage is over.
	lingerFor = 3 * time.Second
)

// roundResult is one line of the results. Times are milliseconds after the fault.
type roundResult struct {
	Kind    string `json:"kind"`
	Round   int    `json:"round"`
	Keys    int    `json:"keys,omitempty"` // that were there before the load
	Primary string `json:"primary"`
	// PhasesMS are those of the surviving node, as far as they happened there.
	PhasesMS map[string]float64 `json:"phasesMs,omitempty"`
	ArmedMS  float64            `json:"armedMs"`
	// CachedGetMS is the getDelay at the surviving node, which counts from its next write.
	CachedGetMS float64 `json:"cachedGetMs,omitempty"`
	// Spares are the standby's spare WAL files before the round, Flushes those of its disk in the failover.
	Spares  int `json:"spares,omitempty"`
	Flushes int `json:"flushes,omitempty"`
	// Violations are all violated guarantees, including lost writes.
	Violations []string `json:"violations,omitempty"`
	// Clients are the measured quantities by kind of client, Watches by the kind of client whose
	// node they use.
	Clients map[string]map[string]float64 `json:"clients"`
	Watches map[string]watchResult        `json:"watches"`
}

// measurement is a period in which clients work and watch, while something happens to the cluster.
type measurement struct {
	*clusterload.Load
	b       *bench
	clients *clients
	conns   []*grpc.ClientConn
	streams map[string][]*watchcheck.Stream // by the kind of client that uses the node
	span    span
	result  roundResult
}

// newMeasurement starts the load. A time limit of 0 means several minutes.
func (b *bench) newMeasurement(ctx context.Context, k kind, longest time.Duration) (*measurement, error) {
	primary, err := b.c.WaitPrimary(ctx)
	if err != nil {
		return nil, err
	}
	m := &measurement{b: b, span: span{kind: k}, streams: map[string][]*watchcheck.Stream{},
		result: roundResult{Kind: k.name, Keys: b.keys, Primary: primary}}
	if m.clients, err = dialClients(b.c, primary); err != nil {
		return nil, err
	}
	b.loads++
	work := m.clients.load()
	work.Duration = longest
	m.Load, err = clusterload.Start(ctx, clusterload.Options{
		Cluster: b.c, Clients: m.clients.byNode, Dir: b.c.Dir(), Number: b.loads, Via: primary, Work: work})
	if err != nil {
		return nil, errors.Join(err, m.clients.byNode.Close())
	}
	err = m.watch(clientSurvivor, cluster.Other(primary))
	if err == nil && k.lives {
		err = m.watch(clientStruck, primary)
	}
	if err != nil {
		m.close()
	}
	return m, err
}

func (m *measurement) close() {
	m.Abandon()
	for _, conn := range m.conns {
		_ = conn.Close() // it fails only if it is closed already
	}
	_ = m.clients.byNode.Close() // they are not needed any more
}

// strike calls a function that starts with a fault. Clients are measured from then on.
func (m *measurement) strike(do func() error) (fault time.Time, err error) {
	for _, failed := range m.clients.failed {
		failed.reads.Store(0)
		failed.writes.Store(0)
	}
	fault, struck, err := m.b.c.Strike(do)
	m.span.fault, m.span.struck = m.At(fault), m.At(struck)
	return fault, err
}

// runRound does one round: from armed to armed.
func (b *bench) runRound(ctx context.Context, k kind, number int) (roundResult, error) {
	spares, err := b.age(ctx)
	if err != nil {
		return roundResult{}, err
	}
	m, err := b.newMeasurement(ctx, k, 0)
	if err != nil {
		return roundResult{}, err
	}
	defer m.close()
	m.result.Round = number
	m.result.Spares = spares
	var flushes *flushLog
	if b.disks != nil {
		flushes = logFlushes(ctx, b.disks.Disk(cluster.Other(m.result.Primary)))
		defer flushes.stop()
	}

	stopGets, err := m.startGets(ctx, cluster.Other(m.result.Primary))
	if err != nil {
		return m.result, err
	}
	defer stopGets()

	wait.For(ctx, warmUp)
	fault, err := m.strike(func() error { return k.strike(b.c, m.result.Primary) })
	if err != nil {
		return m.result, err
	}
	after := m.span.struck
	if k.lingers {
		wait.For(ctx, lingerFor-time.Since(fault))
		after = m.Now()
	}
	recovering, cancel := context.WithTimeout(ctx, recoverWithin)
	defer cancel()
	if _, err := m.WaitWrite(recovering, clientSurvivor, after); err != nil {
		return m.result, err
	}
	m.result.PhasesMS = untilGate(cluster.ReadPhases(b.c.LogPath(cluster.Other(m.result.Primary)), fault), fault)
	m.span.known = m.At(noticed(b.c, fault))
	if err := b.heal(ctx, m.result.Primary); err != nil {
		return m.result, err
	}
	m.result.ArmedMS = benchmark.Milliseconds(time.Since(fault))
	wait.For(ctx, coolDown)
	gets := stopGets()
	if err := m.check(ctx); err != nil {
		return m.result, err
	}

	_, resumed := m.span.outageBetween(m.Entries(), clientSurvivor)
	m.result.CachedGetMS = benchmark.Milliseconds(getDelay(gets, resumed))
	if flushes != nil {
		m.result.Flushes, err = flushes.count(k, fault, m.result)
	}
	return m.result, err
}

// heal brings a node back, and waits until it can take over again.
func (b *bench) heal(ctx context.Context, node string) error {
	again := b.c.ThawNode
	if !b.c.Running(node) {
		again = func(node string) error { return b.c.Start(ctx, node) }
	}
	if err := again(node); err != nil {
		return err
	}
	return b.c.WaitArmed(ctx)
}

// check stops the load, compares all responses and watches with the store, and measures the
// clients.
func (m *measurement) check(ctx context.Context) error {
	if err := m.Halt(); err != nil {
		return err
	}
	m.span.end = m.Now()
	wrong, _ := m.Gates()
	wrong = append(wrong, m.Check(ctx)...)
	if err := ctx.Err(); err != nil { // an interrupted check treats what it couldn't read as lost
		return err
	}
	for _, v := range wrong {
		if v.Rule == watchcheck.Broken { // undesirable, but not a violation: a goal counts them
			fmt.Fprintln(m.b.out, v)
			continue
		}
		m.result.Violations = append(m.result.Violations, v.String())
	}
	m.result.Watches = m.watched(wrong)
	nonces := map[string]bool{}
	for _, w := range m.streams[clientSurvivor][0].Watches() {
		for _, e := range w.Events() {
			nonces[e.KV.Value] = true
		}
	}
	m.result.Clients = map[string]map[string]float64{}
	for _, name := range clientNames {
		numbers, failed := m.span.measure(m.Entries(), name, nonces), m.clients.failed[name]
		numbers[readsFailed], numbers[writesFailed] = float64(failed.reads.Load()), float64(failed.writes.Load())
		m.result.Clients[name] = numbers
	}
	m.b.broken = m.b.broken || len(m.result.Violations) > 0
	return nil
}
