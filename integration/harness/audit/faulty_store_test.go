package audit

import (
	"context"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"time"

	"go.etcd.io/etcd/api/v3/mvccpb"
	"google.golang.org/grpc/codes"
	"google.golang.org/grpc/status"

	"kineshim/integration/harness/watchcheck"
)

// lie is a way in which the in-memory store deceives its clients.
type lie string

const (
	losesWrite          lie = "loses an acknowledged write later"
	ackWithoutDoing     lie = "acknowledges a write without doing it"
	bringsBackOld       lie = "brings back an old value at its old revision"
	rewritesOld         lie = "writes an old value again at a new revision"
	losesDelete         lie = "acknowledges a delete without doing it"
	falseRefusalLook    lie = "refuses an update falsely, showing the compared revision"
	falseRefusalBlind   lie = "refuses an update falsely, showing an older revision"
	falseRefusalAbsent  lie = "refuses an update falsely, showing nothing"
	falseCreateRefusal  lie = "refuses a create of an absent key"
	doesWhatItRefuses   lie = "does what it refuses"
	truncatesList       lie = "truncates a list"
	emptyDatabase       lie = "answers reads as if it were empty"
	wiped               lie = "loses everything"
	readsStale          lie = "reads an older state"
	readsStaleAbsence   lie = "shows a key as absent that had been so before"
	reusesRevision      lie = "acknowledges with a revision already used"
	rewindsRevision     lie = "counts revisions from an older one again"
	updatesBlindly      lie = "updates without comparing"
	createsOver         lie = "creates over an existing key"
	deletesBlindly      lie = "deletes without comparing"
	damagesValue        lie = "damages a value"
	swapsKeys           lie = "stores the value under another key too"
	inventsKey          lie = "holds a key that nobody wrote"
	headerGoesBack      lie = "answers a read with an older header revision"
	deleteAcksFalsely   lie = "acknowledges the delete of a key that is not there"
	deletesUnasked      lie = "deletes a key that nobody asked it to delete"
	ackedAtOtherRev     lie = "acknowledges a write at another revision than it stored"
	losesUnknownAfter   lie = "shows a write of unknown outcome, then loses it"
	dropsEvent          lie = "history: drops an event"
	doublesEvent        lie = "history: shows an event twice"
	swapsEvents         lie = "history: shows two events in the wrong order"
	inventsDeleteEvent  lie = "history: shows a delete that was not"
	alteredEvent        lie = "history: shows another value"
	dropsUnknownUpdates lie = "history: drops a write of unknown outcome on which another rests"
)

// answer is the store's response to a transaction or a read.
type answer struct {
	succeeded bool
	revision  int64
	shown     []*mvccpb.KeyValue
	deleted   int64
}

// memory is a linearizable in-memory store that may be set to lie. It lies once, on the first
// suitable request after lieAfter others.
type memory struct {
	lie      lie
	lieAfter int
	// unknown is the percentage of writes whose response is lost. Half of them are applied, some of
	// these late.
	unknown int

	mu     sync.Mutex
	rnd    *rand.Rand
	rev    int64
	keys   map[string]watchcheck.KV
	past   map[string][]watchcheck.KV
	unsure map[string]bool // nonces of puts that were applied but not acknowledged
	events []watchcheck.Event
	served int
	told   bool
	// unanswered: the write's response is lost, so no lie about it could be noticed.
	unanswered bool
	lateAll    sync.WaitGroup
}

func newMemory(seed uint64) *memory {
	return &memory{rnd: rand.New(rand.NewPCG(seed, 77)), rev: 100, keys: map[string]watchcheck.KV{},
		past: map[string][]watchcheck.KV{}, unsure: map[string]bool{}}
}

// tell reports whether this is the moment to lie.
func (m *memory) tell(l lie) bool {
	if m.lie != l || m.told || m.unanswered || m.served < m.lieAfter {
		return false
	}
	m.told = true
	return true
}

// latency is a random delay. With a fake clock, it makes requests overlap.
func (m *memory) latency() {
	m.mu.Lock()
	d := time.Duration(1 + m.rnd.IntN(2_000_000))
	m.mu.Unlock()
	time.Sleep(d)
}

func (m *memory) header() answer { return answer{revision: m.rev} }

func (m *memory) set(key string, v watchcheck.KV) {
	m.past[key] = append(m.past[key], m.keys[key])
	m.keys[key] = v
}

// put and remove change the state honestly.
func (m *memory) put(key string, value []byte) {
	m.rev++
	m.set(key, m.keys[key].Next(string(value), m.rev))
	m.events = append(m.events,
		watchcheck.Event{Key: key, Revision: m.rev, KV: watchcheck.StateOf(shown(key, m.keys[key])[0])})
}

func (m *memory) remove(key string) {
	m.rev++
	m.set(key, watchcheck.KV{})
	m.events = append(m.events, watchcheck.Event{Key: key, Revision: m.rev})
}

func (m *memory) Write(op Op, key string, value []byte, compared int64) (answer, error) {
	m.latency()
	defer m.latency()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served++
	if m.rnd.IntN(100) < m.unknown {
		return answer{}, m.lose(op, key, value, compared)
	}
	return m.apply(op, key, value, compared), nil
}

// lose applies the write now, later or never, and returns an unknown outcome.
func (m *memory) lose(op Op, key string, value []byte, compared int64) error {
	switch m.rnd.IntN(4) {
	case 0:
		if a := m.applyUnanswered(op, key, value, compared); a.succeeded && op.Puts() {
			m.unsure[nonceOf(value)] = true
		}
	case 1:
		delay := time.Duration(m.rnd.IntN(30)) * time.Millisecond
		m.lateAll.Go(func() {
			time.Sleep(delay)
			m.mu.Lock()
			defer m.mu.Unlock()
			m.applyUnanswered(op, key, value, compared)
		})
	}
	if m.rnd.IntN(2) == 0 {
		return context.DeadlineExceeded
	}
	return status.Error(codes.Unavailable, "the answer is lost")
}

func (m *memory) applyUnanswered(op Op, key string, value []byte, compared int64) answer {
	m.unanswered = true
	defer func() { m.unanswered = false }()
	return m.apply(op, key, value, compared)
}

func (m *memory) apply(op Op, key string, value []byte, compared int64) answer {
	now := m.keys[key]
	holds := now.Mod == compared
	if a, lied := m.lieInWrite(op, key, value, compared, now, holds); lied {
		return a
	}
	if !holds {
		return m.refuse(op, key)
	}
	if op == Delete {
		m.remove(key)
	} else {
		m.put(key, value)
	}
	a := m.header()
	a.succeeded = true
	if op == Delete {
		a.deleted = 1
	}
	m.lieAfterWrite(op, key, &a)
	return a
}

func (m *memory) refuse(op Op, key string) answer {
	a := m.header()
	if op != Create {
		a.shown = shown(key, m.keys[key])
	}
	return a
}

func shown(key string, v watchcheck.KV) []*mvccpb.KeyValue {
	if !v.Exists() {
		return nil
	}
	return []*mvccpb.KeyValue{
		{Key: []byte(key), Value: []byte(v.Value), CreateRevision: v.Create, ModRevision: v.Mod, Version: v.Version}}
}

// nonceOf returns the nonce of a value.
func nonceOf(value []byte) string { return watchcheck.StateOf(&mvccpb.KeyValue{Value: value}).Value }

// lieInWrite tells the lies that replace a write.
func (m *memory) lieInWrite(op Op, key string, value []byte, compared int64, now watchcheck.KV,
	holds bool) (answer, bool) {
	done := func() (answer, bool) {
		a := m.header()
		a.succeeded = true
		if op == Delete {
			a.deleted = 1
		}
		return a, true
	}
	switch {
	case op == Delete && holds && m.tell(losesDelete), op.Puts() && holds && m.tell(ackWithoutDoing):
		m.rev++
		return done()
	case op == Update && holds && m.tell(falseRefusalLook), op == Create && holds && m.tell(falseCreateRefusal):
		return m.refuse(op, key), true
	case op == Update && holds && m.older(key, now) != nil && m.tell(falseRefusalBlind):
		a := m.header()
		a.shown = shown(key, *m.older(key, now))
		return a, true
	case op == Update && holds && m.tell(falseRefusalAbsent):
		return m.header(), true
	case op == Update && holds && m.tell(doesWhatItRefuses):
		a := m.refuse(op, key)
		a.shown = nil
		m.put(key, value)
		return a, true
	case op == Update && !holds && now.Mod != 0 && m.tell(updatesBlindly), op == Create && !holds && m.tell(createsOver):
		m.put(key, value)
		return done()
	case op == Delete && !holds && now.Mod != 0 && m.tell(deletesBlindly):
		m.remove(key)
		return done()
	case op == Delete && !holds && now.Mod == 0 && m.tell(deleteAcksFalsely):
		m.rev++
		return done()
	}
	return answer{}, false
}

// older returns the previous state, if that was a value.
func (m *memory) older(key string, now watchcheck.KV) *watchcheck.KV {
	past := m.past[key]
	if now.Mod == 0 || len(past) == 0 || past[len(past)-1].Mod == 0 {
		return nil
	}
	return &past[len(past)-1]
}

// lieAfterWrite tells the lies that follow a successful write.
func (m *memory) lieAfterWrite(op Op, key string, a *answer) {
	now := m.keys[key]
	past := m.past[key]
	switch {
	case m.tell(losesWrite):
		m.keys[key] = past[len(past)-1]
	case op == Update && m.older(key, now) != nil && m.tell(bringsBackOld):
		m.keys[key] = *m.older(key, now)
	case op == Update && m.older(key, now) != nil && m.tell(rewritesOld):
		m.rev++
		m.keys[key] = m.keys[key].Next(m.older(key, now).Value, m.rev)
	case op.Puts() && m.tell(swapsKeys):
		m.rev++
		m.keys[key+"x"] = m.keys[key].Next(now.Value, m.rev)
	case m.tell(inventsKey):
		m.rev++
		m.keys[key+"x"] = m.keys[key].Next(string(watchcheck.Value("never", 50)), m.rev)
	case op.Puts() && m.tell(deletesUnasked):
		m.rev++
		m.keys[key] = watchcheck.KV{}
	case m.tell(reusesRevision):
		m.reuse(op, key, a)
	case op.Puts() && m.tell(ackedAtOtherRev):
		a.revision--
	case m.tell(rewindsRevision):
		m.rev -= 20
	case m.tell(wiped):
		m.keys = map[string]watchcheck.KV{}
	}
}

func (m *memory) reuse(op Op, key string, a *answer) {
	m.rev--
	a.revision--
	if op.Puts() {
		m.keys[key] = m.keys[key].Next(m.keys[key].Value, m.rev)
	}
}

func (m *memory) Get(key string) answer {
	m.latency()
	defer m.latency()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served++
	a := m.header()
	now := m.keys[key]
	switch {
	case now.Mod != 0 && m.tell(damagesValue):
		now.Value = now.Value[:len(now.Value)-1] + "!"
	case m.unsure[nonceOf([]byte(now.Value))] && m.tell(losesUnknownAfter):
		m.keys[key] = m.past[key][len(m.past[key])-1]
	case now.Mod != 0 && m.tell(emptyDatabase):
		now = watchcheck.KV{}
	case m.older(key, now) != nil && m.settled(now) && m.tell(readsStale):
		now = *m.older(key, now)
	case now.Mod != 0 && m.settled(now) && m.absentBefore(key) && m.tell(readsStaleAbsence):
		now = watchcheck.KV{}
	case m.tell(headerGoesBack):
		a.revision -= 50
	}
	a.shown = shown(key, now)
	return a
}

// settled reports whether the state is older than every request in flight, so that none of them may
// see the previous state.
func (m *memory) settled(v watchcheck.KV) bool { return m.rev-v.Mod > 30 }

// absentBefore reports whether the key was deleted and created again.
func (m *memory) absentBefore(key string) bool {
	return slices.ContainsFunc(m.past[key][1:], func(v watchcheck.KV) bool { return v.Mod == 0 })
}

func (m *memory) List(prefix string) answer {
	m.latency()
	defer m.latency()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.served++
	a := m.header()
	for _, key := range slices.Sorted(maps.Keys(m.keys)) {
		if strings.HasPrefix(key, prefix) {
			a.shown = append(a.shown, shown(key, m.keys[key])...)
		}
	}
	if len(a.shown) > 1 && m.tell(truncatesList) {
		a.shown = a.shown[:len(a.shown)-1]
	}
	return a
}

// history returns all events so far, including the lie if it concerns the history.
func (m *memory) history() *watchcheck.Watch {
	m.lateAll.Wait()
	m.mu.Lock()
	defer m.mu.Unlock()
	events := slices.Clone(m.events)
	at := len(events) / 2
	for (m.lie == inventsDeleteEvent || m.lie == alteredEvent) && events[at].Deletes() {
		at++
	}
	switch m.lie {
	case dropsEvent:
		events = slices.Delete(events, at, at+1)
	case doublesEvent:
		events = slices.Insert(events, at, events[at])
	case swapsEvents:
		events[at], events[at+1] = events[at+1], events[at]
	case inventsDeleteEvent:
		events[at].KV = watchcheck.KV{}
	case alteredEvent:
		events[at].KV.Value = "other"
	case dropsUnknownUpdates:
		if at = m.unsureAndUpdated(); at >= 0 {
			events = slices.Delete(events, at, at+1)
		}
	}
	m.told = m.told || isHistoryLie(m.lie) && at >= 0
	w := &watchcheck.Watch{Name: "all", From: 101, Wants: func(string) bool { return true }}
	for _, e := range events {
		w.Items = append(w.Items, watchcheck.Item{Revision: e.Revision, Events: []*watchcheck.Change{{Event: e}}})
	}
	return w
}

// unsureAndUpdated finds the event of a put that was never acknowledged but was replaced by one
// that was: a client had seen it.
func (m *memory) unsureAndUpdated() int {
	for i, ev := range m.events {
		if !m.unsure[ev.KV.Value] {
			continue
		}
		for _, next := range m.events[i+1:] {
			if next.Key == ev.Key {
				if !next.Deletes() && !m.unsure[next.KV.Value] {
					return i
				}
				break
			}
		}
	}
	return -1
}
