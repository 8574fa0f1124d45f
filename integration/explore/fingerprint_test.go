package explore

import (
	"reflect"
	"time"

	"kineshim/failover/decide"
	"kineshim/internal/record"
)

// fingerprint identifies worlds that behave alike, so that only one of them is searched. It has the
// true state, and each agent's input and plan. It rounds durations and forgets the past, so the
// search may miss a history. It never invents one: each trace has really run.
type fingerprint uint64

// mix is a multiplicative hash without a seed, so that every run visits the same worlds.
func (f *fingerprint) mix(n uint64) {
	*f = (*f ^ fingerprint(n+1)) * 0x9E3779B97F4A7C15
	*f ^= *f >> 29
}

// hasher hashes counters by their distance from an origin, so that histories merge once only their
// past differs.
type hasher struct {
	fingerprint
	// epoch is the committed one. timeline and lsn are those of the last record that both servers
	// have.
	epoch, timeline, lsn int64
}

func (w *world) fingerprint() fingerprint {
	common := w.nodes[0].db.wal.commonWith(w.nodes[1].db.wal)
	h := hasher{epoch: int64(w.raft.committed.Epoch), timeline: int64(common.timeline()), lsn: int64(common.end())}

	h.add(&w.raft.leader, &w.site, &w.ledger)
	h.addRecord(w.raft.committed)
	if w.raft.inDoubt != nil {
		h.addRecord(w.raft.inDoubt)
	}

	for _, n := range w.both() {
		h.add(&n.machine, &n.db, &n.wait, &n.promotionInterrupted, new(w.missing(n)))
		for _, e := range []*excuses{&n.excuses, &n.excusesIfDropped} {
			h.add(e, new(w.missing(n)&^e.whileSolo), new(w.missing(n)&^e.inTakeover))
		}
		h.addWAL(n.db.wal[len(common)-1:], &w.ledger)
		h.addRecord(n.process.record)
		h.addRecord(n.storedRecord)
		if n.running {
			h.addProcess(&n.process)
		}
	}
	return h.fingerprint
}

func (h *hasher) addWAL(records wal, l *ledger) {
	for i := range records {
		r := &records[i]
		h.add(r, new(r.write&l.acknowledged), new(r.write&l.truncated), new(r.write&l.lost&^l.saved))
	}
}

func (h *hasher) addRecord(v *version) {
	h.add(&v.Epoch, &v.Primary, &v.Timeline, &v.Paused, &v.epochState)
	for i := range v.Forks {
		if int64(v.Forks[i].Timeline) >= h.timeline {
			h.add(&v.Forks[i])
		}
	}
}

func (h *hasher) addProcess(p *process) {
	raft, local, peer, plan := &p.in.Raft, p.in.Local, p.in.Peer, &p.state.Plan

	// A wait after a restart is the only long one. A pause runs through each shorter one until a
	// rule reacts, so it is enough to know that it has begun.
	if local.UnverifiedSinceStart && p.record.Promotable(p.in.Self) {
		waited := min(local.UpFor, raft.LeadsFor)
		h.add(&waited, new(min(waited, peer.Silent)), new(min(waited, local.LackedWALAgo)))
	}
	for _, d := range []*time.Duration{
		&local.DownFor, &local.StandbyStalled, &local.NotStreaming, &local.WritesFailingFor, &local.HungFor,
		&peer.NotReadyFor,
	} {
		*d = min(*d, time.Second)
	}
	local.UnresponsiveFor = min(local.UnresponsiveFor, restartWait)
	local.UpFor, local.LackedWALAgo, peer.HeardFor = 0, 0, 0

	// These never reach a rule's threshold, and aren't epochs.
	local.SystemID, local.LagBytes, peer.SystemID = 0, 0, 0

	if peer.Age > timing.Silence {
		peer = decide.Peer{Age: time.Second, Silent: min(peer.Silent, time.Second), Refused: peer.Refused,
			Epoch: max(peer.Epoch, p.in.Record.Epoch)}
	} else {
		h.add(new(record.LSN(p.state.Peer.Last.GetFlushLsn())))
	}

	h.add(&local, &peer, &raft.Regained, &p.in.WAL, &p.in.Request, new(p.state.HistoryForked(p.in.Record)))
	h.add(&plan.Postgres.Rule, &plan.Sync.Rule, &plan.Raft.Rule, &plan.Relief, new(plan.Closed == ""))
}

var (
	durationType = reflect.TypeFor[time.Duration]()
	serialType   = reflect.TypeFor[serial]()
	lsnType      = reflect.TypeFor[record.LSN]()
	writesType   = reflect.TypeFor[writes]()
)

// add hashes the values that the pointers refer to. Reflection includes new fields by itself.
func (h *hasher) add(pointers ...any) {
	for _, p := range pointers {
		h.addValue(reflect.ValueOf(p).Elem())
	}
}

func (h *hasher) addValue(v reflect.Value) {
	switch v.Kind() {
	case reflect.Struct:
		// Value.Fields also describes each field, which makes the search several times slower.
		count := v.NumField()
		for i := range count {
			h.addValue(v.Field(i))
		}
	case reflect.Slice: // the WAL is hashed separately, and no rule reads the others
	case reflect.String:
		h.mix(uint64(v.Len()))
		for _, c := range []byte(v.String()) {
			h.mix(uint64(c))
		}
	case reflect.Bool:
		if v.Bool() {
			h.mix(1)
		} else {
			h.mix(0)
		}
	case reflect.Int, reflect.Int64:
		h.mix(roundSigned(v))
	case reflect.Uint8:
		h.mix(v.Uint())
	case reflect.Uint32, reflect.Uint64:
		h.mix(h.roundCounter(v))
	default:
		panic("the fingerprint can't hash a " + v.Type().String())
	}
}

// roundSigned distinguishes a moment from a silence, and each restartWait up to the longest wait.
func roundSigned(v reflect.Value) uint64 {
	d := time.Duration(v.Int())
	switch {
	case d == 0, v.Type() == serialType:
		return 0
	case v.Type() != durationType:
		return uint64(v.Int())
	case d <= timing.Silence:
		return 0
	}
	return 1 + uint64(min(d, slowStartWait)/restartWait)
}

// roundCounter relies on the product's types: a uint32 is a timeline, and a plain uint64 an epoch.
func (h *hasher) roundCounter(v reflect.Value) uint64 {
	const offset = 1 << 16 // keeps each distance apart from "none"

	n := int64(v.Uint())
	switch {
	case n == 0:
		return 0
	case v.Type() == writesType:
		return 1
	case v.Type() == lsnType:
		return uint64(offset + max(n-h.lsn, -recordBytes))
	case v.Kind() == reflect.Uint32:
		return uint64(offset + max(n-h.timeline, -1))
	}
	return uint64(offset + max(n-h.epoch, -1))
}
