package sim

import (
	"cmp"
	"time"

	"kineshim/failover/decide"
)

// localMemory is what the agent knows about its own PostgreSQL; see failover's local_postgres.go.
type localMemory struct {
	// local has what lasts; localInput adds what depends on the time.
	local                 decide.Local
	data                  dataDir // as inspected
	up, promoting         bool
	obs                   *observation // nil: none since the last start
	life                  int          // of the standby: it ends when that is stopped, frozen or let follow
	downSince, upSince    time.Duration
	watermark             decide.Watermark
	setupFailingSince     time.Duration
	tailCheckedEpoch      uint64
	unwellSince           time.Duration // writes fail since then
	unstreamedSince       time.Duration
	servedEpoch           uint64
	sentinel              *sentinel
	generation            uint64
	epochRow              *epochRow
	soloOff               bool
	stalledSince          time.Duration
	joinedAt, noJoinUntil time.Duration
	grant                 grant
	rebuilt               string
}

// observation is PostgreSQL as it was a moment ago. The standby's pid is 0 if there is none.
type observation struct {
	primary bool
	dir     dataDir
	standby stream
}

const (
	observeEvery   = 100 * ms
	observeTimeout = 2 * time.Second // a frozen PostgreSQL doesn't answer
	probeEvery     = time.Second
	probeTimeout   = 2 * time.Second
	staleWalsender = 3 * time.Second
)

func (k *kine) role() decide.Role {
	switch {
	case k.up && (k.local.PromotedEpoch != 0 || !k.promoting && k.obs != nil && k.obs.primary):
		return decide.Primary
	case k.up:
		return decide.Standby
	case !k.data.exists:
		return decide.Absent
	case !k.data.whole:
		return decide.Broken
	}
	return decide.Stopped
}

func (k *kine) inspect() {
	k.data, k.local.Successor = k.pg.dir, 0
	if k.v.knows > 1 {
		k.local.Successor = k.pg.found()
	}
}

func (k *kine) soloConnected() bool { return k.pg.acker && !k.soloOff }

// observe looks at PostgreSQL. One that is frozen does not answer, which counts as failing writes.
func (k *kine) observe(t *task) {
	now, pg, life := k.now(), k.pg, k.life
	if !t.until(observeTimeout, observeEvery/4, func() bool { return pg.p.held == 0 }) {
		if k.up && k.life == life && k.unwellSince == 0 && k.local.PromotedEpoch != 0 {
			k.unwellSince = now
		}
		return
	}
	if !k.up || k.life != life {
		return
	}
	was := k.obs
	k.obs = &observation{primary: pg.primary, dir: pg.dir}
	switch {
	case pg.primary:
		k.noteStandby(was)
	case pg.conn != nil:
		k.unstreamedSince, k.local.RewoundEpoch = 0, 0
	case k.unstreamedSince == 0:
		k.unstreamedSince = now
	}
}

// noteStandby judges whether the standby keeps up; see failover's observe.go.
func (k *kine) noteStandby(was *observation) {
	was = cmp.Or(was, &observation{})
	s, old := &k.obs.standby, &was.standby
	if k.pg.sender != nil {
		*s = *k.pg.sender
	}
	if s.caught && k.now()-s.replied < staleWalsender && (s.flush > old.flush || s.flush >= k.w.wal[was.dir.tip].depth) {
		k.stalledSince = 0
	} else if k.stalledSince == 0 {
		k.stalledSince = k.now()
	}
	if s.pid == 0 || s.pid != old.pid || s.flush < old.flush {
		k.local.Proven = false
	}
}

// nowUp and nowDown are the agent's notes of PostgreSQL's life.
func (k *kine) nowUp() {
	k.setUpstream(true, false)
	k.up, k.downSince, k.upSince, k.unwellSince, k.setupFailingSince = true, 0, k.now(), 0, 0
	k.notPromoted()
}

func (k *kine) nowDown() {
	if !k.up {
		return
	}
	if k.local.PromotedEpoch != 0 {
		k.endGate("PostgreSQL has ended")
	}
	k.up, k.downSince = false, k.now()
	k.notPromoted()
	k.exchange()
	k.wake()
}

func (k *kine) notPromoted() {
	k.obs, k.local.PromotedEpoch, k.local.PromotedLSN = nil, 0, 0
	k.forgetSession()
}

func (k *kine) setUpstream(frozen, unclear bool) {
	k.local.Frozen, k.local.UpstreamUnclear = frozen, unclear
	k.unstreamedSince = k.now()
	k.w.nonce++
	k.life = k.w.nonce
}

func (k *kine) forgetSession() {
	if k.sentinel != nil {
		k.sentinel.closed = true
	}
	l := &k.local
	l.EpochCommitted, l.Engine, l.Proven, l.Slot = false, false, false, false
	k.joinedAt, k.noJoinUntil, k.stalledSince = 0, 0, 0
}

// sessionsEnded is the end of PostgreSQL or a crash of a backend, which is noticed at once.
func (k *kine) sessionsEnded() {
	k.engine = engine{}
	k.p.soon(ms, func() {
		k.local.EpochCommitted, k.local.Engine = false, false
		if !k.pg.p.up {
			k.nowDown()
		}
		for i := range k.runners {
			if j := k.runners[i].job; j != nil && j.onPostgres {
				j.finish(errDown)
			}
		}
		k.wake()
	})
}

// probe writes in a new session. That commit is local: it waits for nobody.
func (k *kine) probe(t *task) {
	if !k.local.EpochCommitted || k.request.SwitchTo != "" {
		return
	}
	began, generation, pg := k.now(), k.generation, k.pg
	written := t.wait(probeTimeout, func(wake func()) {
		pg.p.after(ms+k.w.about(k.m.diskDelay), func() {
			pg.append(false)
			pg.flushed()
			wake()
		})
	})
	switch {
	case !k.up || k.generation != generation:
	case written:
		k.unwellSince = 0
	case k.unwellSince == 0:
		k.unwellSince = began
	}
}
