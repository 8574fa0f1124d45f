// Package clusterload runs clients against a cluster while a test breaks it, and checks afterwards
// that the cluster kept its guarantees: no acknowledged write is lost, no response is wrong, no
// watch misses an event, and no two nodes served at once.
package clusterload

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"kineshim/integration/harness/audit"
	"kineshim/integration/harness/cluster"
	"kineshim/integration/harness/watchcheck"
	"kineshim/testkit/wait"
)

const (
	// longest limits the duration of a load, unless Work.Duration does.
	longest = 10 * time.Minute
	// checkWithin is the timeout for each step of the check, and the first write.
	checkWithin = time.Minute
	// reportAtMost limits the reports of two nodes serving at once.
	reportAtMost = 5
)

// Clients are etcd clients by endpoint name.
type Clients map[string]*clientv3.Client

// Endpoint is the store as the named client reaches it.
func (c Clients) Endpoint(name string) audit.Endpoint {
	return audit.Endpoint{Name: name, KV: c[name]}
}

// Close closes all clients.
func (c Clients) Close() (err error) {
	for _, client := range c {
		err = errors.Join(err, client.Close())
	}
	return err
}

// Options describe a load.
type Options struct {
	Cluster *cluster.Cluster
	Clients Clients
	// Dir holds the record of all requests. Number names the record and the keys, and must be
	// unique within a cluster.
	Dir    string
	Number int
	// Via is the client that makes the first write.
	Via string
	// Work holds the number of workers and their pace. Without Endpoints, the workers are spread
	// over all clients.
	Work audit.Load
	// Kine: the cluster's engine is kine. It loses events by itself, so there are no watches while
	// the load runs.
	Kine bool
}

// Load is a running load, with a watch of all its keys through each client. The recorder may be
// used at any time.
type Load struct {
	*audit.Recorder
	Options
	// Prefix is the prefix of all keys of the load.
	Prefix string
	// Record is the file with all requests.
	Record string
	// First is the revision of the load's first write.
	First int64
	// Jumped is set when an operator's decision lets revisions jump. Watches then restart, as they
	// may after a promotion with unverified WAL.
	Jumped atomic.Bool

	began time.Time
	gates *cluster.GateWatch
	stop  context.CancelFunc
	done  chan error

	watchCtx     context.Context // of all streams
	stopWatching context.CancelFunc
	watching     sync.WaitGroup
	streams      []*watchcheck.Stream
}

// Start starts a load. The caller stops it with Halt and Check, or with Abandon.
func Start(ctx context.Context, o Options) (*Load, error) {
	l := &Load{Options: o, Prefix: fmt.Sprintf("/registry/load/%03d/", o.Number), done: make(chan error, 1),
		began:  time.Now(),
		Record: filepath.Join(o.Dir, fmt.Sprintf("requests-%03d.jsonl", o.Number))}
	var err error
	if l.Recorder, err = audit.NewRecorder(l.Record); err != nil {
		return nil, err
	}
	marking, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	mark, err := l.Recorder.Mark(marking, o.Clients.Endpoint(o.Via), l.Prefix)
	if err != nil {
		return nil, errors.Join(err, l.Recorder.Close())
	}
	l.First = mark.Revision
	l.gates = o.Cluster.WatchGates()
	work := o.Work
	work.Recorder, work.Prefix, work.Seed = l.Recorder, l.Prefix, uint64(o.Number)
	if work.Duration == 0 {
		work.Duration = longest
	}
	names := slices.Sorted(maps.Keys(o.Clients))
	if work.Endpoints == nil {
		for _, name := range names {
			work.Endpoints = append(work.Endpoints, o.Clients.Endpoint(name))
		}
	}
	working, stop := context.WithCancel(context.Background())
	l.stop = stop
	l.watchCtx, l.stopWatching = context.WithCancel(context.Background())
	for _, name := range names {
		if !o.Kine {
			l.watchAll("watch through "+name, name)
		}
	}
	go func() { l.done <- work.Run(working) }()
	return l, nil
}

// watchAll watches all keys through a client, as Kubernetes does.
func (l *Load) watchAll(what, name string) {
	client := l.Clients[name]
	s := watchcheck.NewStream(what, name, pb.NewWatchClient(client.ActiveConnection()), nil, func(int64, string) {})
	s.StateAt = func(ctx context.Context, revision int64) (map[string]watchcheck.KV, error) {
		if !l.HasJumped(ctx) {
			return nil, errors.New("a revision is reported as compacted, but there was no compaction")
		}
		resp, err := client.Get(ctx, l.Prefix, clientv3.WithPrefix(), clientv3.WithRev(revision))
		if err != nil {
			return nil, err
		}
		state := map[string]watchcheck.KV{}
		for _, kv := range resp.Kvs {
			state[string(kv.Key)] = watchcheck.StateOf(kv)
		}
		return state, nil
	}
	s.Add("", &pb.WatchCreateRequest{Key: []byte(l.Prefix), RangeEnd: []byte(clientv3.GetPrefixRangeEnd(l.Prefix)),
		StartRevision: l.First, PrevKv: true})
	l.Watch(s)
}

// HasJumped reports whether revisions may have jumped since the load began, which compacts all
// earlier ones.
func (l *Load) HasJumped(ctx context.Context) bool {
	if !l.Jumped.Load() && l.Cluster.PromotedUnverifiedSince(ctx, l.began) {
		l.Jumped.Store(true)
	}
	return l.Jumped.Load()
}

// Jumps returns the jumps in the revisions of all responses so far.
func (l *Load) Jumps() []watchcheck.Jump {
	revisions := []int64{l.First}
	for _, e := range l.Entries() {
		if e.Revision != 0 {
			revisions = append(revisions, e.Revision)
		}
	}
	return watchcheck.Jumps(revisions...)
}

// Watch opens a stream, whose watches Check also verifies. They must cover the load's keys.
func (l *Load) Watch(s *watchcheck.Stream) {
	l.streams = append(l.streams, s)
	l.watching.Go(func() { s.Run(l.watchCtx) })
}

// Abandon stops everything without a check. After Check it does nothing.
func (l *Load) Abandon() {
	l.stop()
	l.stopWatching()
	l.watching.Wait()
	l.gates.Stop()
	_ = l.Recorder.Close() // its content no longer matters
}

// Halt stops sending requests, and waits for those in flight.
func (l *Load) Halt() error {
	l.stop()
	return <-l.done
}

// Gates stops watching the gates. It returns the moments at which two nodes served at once, a few
// at most, and the primary of each epoch.
func (l *Load) Gates() (wrong []watchcheck.Violation, epochs map[uint64]string) {
	found, epochs := l.gates.Stop()
	for _, f := range found[:min(len(found), reportAtMost)] {
		wrong = append(wrong, watchcheck.Violation{Rule: "two primaries", Message: f})
	}
	return wrong, epochs
}

// WaitWrite waits until a write through the endpoint that began after an instant of the recorder's
// clock is acknowledged. An empty endpoint is any.
func (l *Load) WaitWrite(ctx context.Context, endpoint string, after int64) (audit.Entry, error) {
	for {
		if e, ok := l.FirstWriteAfter(after, endpoint); ok {
			return e, nil
		}
		if !wait.For(ctx, 20*time.Millisecond) {
			return audit.Entry{}, fmt.Errorf("no write through %q is acknowledged: %w", endpoint, ctx.Err())
		}
	}
}

// PauseSince returns the longest time without an acknowledged write since an instant.
func (l *Load) PauseSince(t time.Time) time.Duration {
	return audit.LongestPause(l.Entries(), l.At(t), l.Now(), "")
}

// Check reads the final state and the history through each data node, and compares them with all
// responses. The load must have been halted. It returns the violations.
func (l *Load) Check(ctx context.Context) (wrong []watchcheck.Violation) {
	ctx, cancel := context.WithTimeout(ctx, checkWithin)
	defer cancel()
	note := func(rule watchcheck.Rule, of string, err error) {
		if err != nil {
			wrong = append(wrong, watchcheck.Violation{Rule: rule, Of: of, Message: err.Error()})
		}
	}
	var mark audit.Entry
	for _, node := range cluster.DataNodes { // each has seen all that the other acknowledged
		var err error
		mark, err = l.Recorder.Mark(ctx, l.Clients.Endpoint(node), l.Prefix)
		if err == nil {
			err = l.ReadAll(ctx, l.Clients.Endpoint(node), l.Prefix, 0)
		}
		if err != nil {
			note(audit.BrokenHistory, "", err)
			in := audit.Input{Entries: l.Entries(), Sights: l.Sights(), Kine: l.Kine}
			return append(wrong, audit.CheckRealTime(in)...)
		}
	}
	for _, node := range cluster.DataNodes {
		l.watchAll("history read from "+node, node)
	}
	in := audit.Input{Entries: l.Entries(), Kine: l.Kine}
	for _, s := range l.streams {
		note(watchcheck.Gap, s.Name, s.Reached(ctx, mark.Revision))
	}
	l.stopWatching()
	l.watching.Wait()
	jumps := l.Jumps()
	for _, s := range slices.Backward(l.streams) { // a history, which has all keys, comes first
		wrong = append(wrong, s.Breaks(jumps...)...)
		in.Watches = append(in.Watches, s.Watches()...)
	}
	in.Sights = l.Sights()
	wrong = append(wrong, audit.Check(in)...)
	note("record not written", l.Record, l.Recorder.Close())
	return wrong
}
