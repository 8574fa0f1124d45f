package observe

import (
	"context"
	"errors"
	"time"

	"kineshim/failover/datanode"
	"kineshim/failover/state"
)

const (
	// probeEvery is how often a new connection and a local commit are tried, and probeCalm while the
	// node is calm: they cost more than all observations.
	probeEvery, probeCalm = time.Second, 3 * time.Second
	// probeTimeout is how long a probe may take to count as a success.
	probeTimeout = 2 * time.Second
	// slowProbeTimeout is how long a probe may run once the primary is not writable. It is as long as a
	// hung PostgreSQL is tolerated.
	slowProbeTimeout = 15 * time.Second
)

// watchWrites notes whether clients' writes complete. It continues while a probe waits.
func watchWrites(_ context.Context, n *datanode.Node) {
	n.Transact(func(v *datanode.View) {
		v.WritesWaited(n.Engine.WritesStalledFor(), v.Solo)
		v.Primary.EngineReached(n.Engine.CommittedRevision(), v.Now)
	})
}

// prober writes to the primary in a new session: only a write shows that PostgreSQL can write. The
// probe also fails while clients' writes are stalled, since the engine's own session may hang, or
// wait for a lock, when a new one doesn't.
type prober struct{ last time.Time }

func (p *prober) probe(ctx context.Context, n *datanode.Node) {
	watchWrites(ctx, n)
	v := n.View()
	primary, began := &v.Primary, v.Now

	if !v.Run.Up || primary.Epoch == 0 || !primary.Session.EpochCommitted {
		return
	}

	// During a switchover, this write may be WAL that only this node has. But a failure must not go
	// unchecked: this node would ask to be relieved before the standby has every write.
	recheck := !primary.WritesFailingSince.IsZero() && !v.Requests.Drained
	if v.Requests.SwitchTo != "" && !recheck {
		return
	}

	healthy := primary.WriteTrouble == "" && primary.WritesFailingSince.IsZero()
	if n.Calm.Load() && healthy && began.Sub(p.last) < probeCalm-probeEvery/2 {
		return
	}
	p.last = began

	// By then any handover has been requested. It remains to tell a slow PostgreSQL from a hung one.
	timeout := probeTimeout
	if v.In.NotWritable() {
		timeout = slowProbeTimeout
	}

	var err error
	if primary.WriteTrouble != "" {
		err = errors.New(primary.WriteTrouble)
	} else {
		err = datanode.WithTimeout(ctx, timeout, n.Postgres.Probe)
		n.NoteRefusal(err)
	}
	if ctx.Err() != nil {
		return
	}

	n.Apply(v.Token(), func(s *state.State, now time.Time) {
		late := v.In.NotWritable() && now.Sub(began) > probeTimeout
		if err == nil && late {
			s.Primary.ProbedSlowly(now)
		} else if s.Primary.Probed(err, began) {
			n.Log.Warn("write probe failed", "error", err)
		}
	})
}
