package sim

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"kineshim/testkit/memnet"
)

// faultLine marks the lines of the trace that a failure always shows.
const faultLine = "***"

// fault is a failure, or an operator's command.
type fault struct {
	kind        string
	node, other int // indexes into world.machines
	at, lasts   time.Duration
	// cue, if not "", delays the fault until the machine numbered by fires that rule or has that event
	// in a model. It then comes within late.
	cue  string
	by   int
	late time.Duration
}

func (f fault) String() string {
	s := fmt.Sprintf("%s on %c (link to %c) for %v", f.kind, "abw"[f.node], "abw"[f.other], f.lasts.Round(ms))
	if f.cue != "" {
		s += fmt.Sprintf(", at %c's %q", "abw"[f.by], f.cue)
	}
	return s
}

// injector begins a fault on m, and returns what ends it, or nil. o is another machine.
type injector func(m, o *machine, lasts time.Duration) (end func())

// counted returns an injector for a fault that may overlap with itself.
func counted(counter func(*machine) *int) injector {
	return func(m, _ *machine, _ time.Duration) func() {
		m.change(func() { *counter(m)++ })
		return func() { m.change(func() { *counter(m) = max(0, *counter(m)-1) }) }
	}
}

// once returns an injector for a fault or command without an end.
func once(f func(*machine)) injector {
	return func(m, _ *machine, _ time.Duration) func() { f(m); return nil }
}

// insisting returns an injector for a command that is repeated for the fault's duration.
func insisting(f func(*machine, time.Duration)) injector {
	return func(m, _ *machine, d time.Duration) func() { f(m, d); return nil }
}

// machineFaults apply to any member.
var machineFaults = map[string]injector{
	"kill":      func(m, _ *machine, _ time.Duration) func() { m.kill(true); return m.start },
	"kill-mute": func(m, _ *machine, _ time.Duration) func() { m.kill(false); return m.start },
	"power":     func(m, _ *machine, _ time.Duration) func() { m.powerOff(); return m.powerOn },
	"freeze": func(m, o *machine, d time.Duration) func() {
		if m.process == nil {
			return nil
		}
		return counted(func(m *machine) *int { return &m.frozen })(m, o, d)
	},
	"suspend":   suspend,
	"one-way":   func(m, o *machine, _ time.Duration) func() { return m.w.cut([2]*machine{m, o}) },
	"cut":       func(m, o *machine, _ time.Duration) func() { return m.w.cutBetween(m, o) },
	"isolate":   func(m, _ *machine, _ time.Duration) func() { return m.isolate() },
	"lossy":     lossy,
	"half-open": once((*machine).forgetConnections),
	"slow-disk": func(m, _ *machine, d time.Duration) func() { return m.slowDisk(min(d/8, 4*second)) },
	"full-disk": counted(func(m *machine) *int { return &m.fullDisk }),
	"read-only": func(m, o *machine, d time.Duration) func() {
		m.killPostgres()
		return counted(func(m *machine) *int { return &m.readOnly })(m, o, d)
	},
	"stalled-disk":    func(m, _ *machine, d time.Duration) func() { return m.slowDisk(d) },
	"blocked-inbound": func(m, _ *machine, _ time.Duration) func() { return m.blockInbound() },
	"lose-raft-log":   func(m, _ *machine, _ time.Duration) func() { return m.lose(true) },
	"replace":         func(m, _ *machine, _ time.Duration) func() { return m.lose(false) },
	"renew":           once((*machine).renewCertificate),
}

// dataFaults apply to data nodes.
var dataFaults = map[string]injector{
	"kill-postgres":    once((*machine).killPostgres),
	"crash-backend":    once(func(m *machine) { m.change(m.pg.crashBackend) }),
	"freeze-postgres":  whileUp(counted(func(m *machine) *int { return &m.pg.frozen })),
	"hung-monitor":     whileUp(counted(func(m *machine) *int { return &m.pg.hungMonitor })),
	"flaky-queries":    counted(func(m *machine) *int { return &m.pg.flakyQueries }),
	"failing-wal-scan": counted(func(m *machine) *int { return &m.pg.failingWALScans }),
	"hung-wal-scan":    counted(func(m *machine) *int { return &m.pg.hungWALScans }),
	"late-answers":     counted(func(m *machine) *int { return &m.pg.lateAnswers }),
	"no-resources":     counted(func(m *machine) *int { return &m.pg.noResources }),
	"low-disk":         counted(func(m *machine) *int { return &m.lowDisk }),
	"vip-down":         counted(func(m *machine) *int { return &m.vipDown }),
	"stuck-writer":     once((*machine).stickWriter),
	"pause-replay":     func(m, _ *machine, _ time.Duration) func() { return m.pauseReplay(false) },
	"small-setting":    once(func(m *machine) { m.pauseReplay(true) }),
	"lose-slot":        once((*machine).loseSlot),

	"wipe":                  dataLoss(func(_ *world, d *dataDir) { *d = dataDir{} }),
	"old-copy":              dataLoss(restoreOldCopy),
	"short-wal":             walLoss((*machine).powerOff, intact),
	"crash-short-wal":       walLoss((*machine).killPostgres, intact),
	"pages-beyond-wal":      walLoss((*machine).killPostgres, pagesBeyondWAL),
	"corrupt-wal":           corruptWAL,
	"failing-queries":       dataLoss(func(_ *world, d *dataDir) { d.damage = failingQueries }),
	"missing-wal":           dataLoss(func(_ *world, d *dataDir) { d.damage = missingWAL }),
	"bad-control":           dataLoss(func(_ *world, d *dataDir) { d.damage = badControlFile }),
	"bad-table-page":        dataLoss(func(_ *world, d *dataDir) { d.damage = badTablePage }),
	"bad-catalog":           dataLoss(func(_ *world, d *dataDir) { d.damage = badCatalog }),
	"bad-page":              whileRunning(badPage),
	"bad-application-page":  whileRunning(badApplicationPage),
	"queries-begin-to-fail": whileRunning(failingQueries),
	"unread-table-page":     whileRunning(badTablePage),

	"switchover": once((*machine).promote),
	"restore":    once((*machine).restoreSnapshot),
	"stop":       insisting((*machine).stop),
	"force":      insisting((*machine).force),
	"raise":      insisting((*machine).raiseLevel),
	"upgrade":    insisting((*machine).upgradePostgres),
	"pause": func(m, _ *machine, _ time.Duration) func() {
		m.setPaused(true, 0)
		return func() { m.setPaused(false, 10*second) }
	},
	"alone": loseOthers,
}

// add schedules faults, counted from now.
func (w *world) add(faults ...fault) {
	for _, f := range faults {
		w.schedule(f.at, func() {
			if f.cue == "" {
				w.inject(f)
			} else {
				w.locked(func() { w.traps = append(w.traps, trap{f, func() { w.inject(f) }}) })
			}
		})
	}
}

// trap is a fault that waits for its cue.
type trap struct {
	fault
	begin func()
}

// cue releases the faults that wait for an event. w.mu is held.
func (w *world) cue(m *machine, what string) {
	w.traps = slices.DeleteFunc(w.traps, func(f trap) bool {
		due := f.cue == what && w.machines[f.by] == m
		if due {
			w.enqueue(upTo(w.rng, f.late), f.begin)
		}
		return due
	})
}

func (w *world) inject(f fault) {
	m, begin := w.machines[f.node], machineFaults[f.kind]
	if begin == nil && m.pg != nil {
		begin = dataFaults[f.kind]
	}
	if begin == nil && m.pg != nil {
		begin = applicationFaults[f.kind]
	}
	if begin == nil {
		return
	}
	w.say(faultLine, "%v", f)
	if end := begin(m, w.machines[f.other], f.lasts); end != nil {
		w.schedule(f.lasts, func() {
			w.say("end", "%v", f)
			end()
		})
	}
}

// suffer begins a fault now.
func (m *machine) suffer(kind string, lasts time.Duration) {
	exists := machineFaults[kind] != nil || dataFaults[kind] != nil || applicationFaults[kind] != nil
	m.w.require(exists, "there is no fault %q", kind)
	i := slices.Index(m.w.machines, m)
	m.w.inject(fault{kind: kind, node: i, other: (i + 1) % len(m.w.machines), lasts: lasts})
}

// cut cuts links, each from its first machine to its second, and returns what heals them.
func (w *world) cut(links ...[2]*machine) (heal func()) {
	set := func(cut bool) {
		for _, l := range links {
			w.setCut(l[0], l[1], cut)
		}
	}
	set(true)
	return func() { set(false) }
}

func (w *world) cutBetween(x, y *machine) (heal func()) {
	return w.cut([2]*machine{x, y}, [2]*machine{y, x})
}

// cutRaftBetween cuts only the voters' connections. WAL and the servers' own calls still pass.
func (w *world) cutRaftBetween(x, y *machine) (heal func()) {
	refuse := func(refused bool) {
		w.net.SetRefused(x.name, y.name, refused)
		w.net.SetRefused(y.name, x.name, refused)
	}

	refuse(true)
	w.net.Forget(x.name, y.name)
	w.net.Forget(y.name, x.name)
	return func() { refuse(false) }
}

func (m *machine) isolate() (heal func()) {
	var links [][2]*machine
	for _, o := range m.w.machines {
		if o != m {
			links = append(links, [2]*machine{m, o}, [2]*machine{o, m})
		}
	}
	return m.w.cut(links...)
}

// blockInbound drops what the others send, while the machine's own messages still arrive.
func (m *machine) blockInbound() (heal func()) {
	var links [][2]*machine
	for _, o := range m.w.machines {
		if o != m {
			links = append(links, [2]*machine{o, m})
		}
	}
	return m.w.cut(links...)
}

// lossy puts the member's Raft connections behind a slow link that loses packets.
func lossy(m, _ *machine, _ time.Duration) (end func()) {
	m.w.net.SetFar(m.name, memnet.FarLink{RoundTrip: m.w.random(200 * ms), Loss: 0.05})
	m.change(func() { m.lossy = true })
	return func() {
		m.w.net.SetFar(m.name, memnet.FarLink{})
		m.change(func() { m.lossy = false })
	}
}

func suspend(m, _ *machine, _ time.Duration) (resume func()) {
	if !m.on {
		return nil
	}
	m.change(func() {
		m.suspended++
		m.clock.suspend()
	})
	return func() {
		m.change(func() {
			if m.suspended = max(0, m.suspended-1); m.suspended == 0 {
				m.clock.resume()
			}
		})
		m.start()
	}
}

func (m *machine) slowDisk(fsync time.Duration) (end func()) {
	m.change(func() { m.fsync = max(fsync, fastFsync) })
	return func() { m.change(func() { m.fsync = fastFsync }) }
}

func (m *machine) killPostgres() {
	if m.pg != nil {
		m.change(m.pg.exit)
	}
}

func (m *machine) stickWriter() {
	m.change(func() {
		if m.process != nil && m.process.engine.run != nil {
			m.process.engine.run.stuck = true
		}
	})
}

func (m *machine) pauseReplay(settingTooSmall bool) (resume func()) {
	life := m.pg.memory
	if !m.pg.up || life.primary {
		return nil
	}
	m.change(func() { life.pausedAt, life.settingTooSmall = m.pg.depth(), settingTooSmall })
	return func() { m.change(func() { life.pausedAt = 0 }) }
}

// loseSlot has a primary that continues without its standby remove the WAL that the standby needs.
func (m *machine) loseSlot() {
	m.change(func() {
		if db := m.pg; db.up && db.slot && db.solo != nil && db.sender == nil {
			db.slotLost, db.dir.removed = true, db.depth()
		}
	})
}

// dataLoss returns an injector that damages PostgreSQL's data during a power cut, if the other node
// has everything.
func dataLoss(damage func(*world, *dataDir)) injector {
	return func(m, _ *machine, _ time.Duration) func() {
		if !m.w.expendable(m) || !m.pg.dir.complete {
			return nil
		}
		m.powerOff()
		m.damage(damage)
		return m.powerOn
	}
}

func (m *machine) damage(f func(*world, *dataDir)) {
	m.change(func() {
		f(m.w, &m.pg.dir)
		m.pg.injured = true
	})
}

// restoreOldCopy goes back before the last promotion. After a forced promotion, such a copy could be
// of another history with the same timeline, which nothing can detect.
func restoreOldCopy(w *world, d *dataDir) {
	if n := len(d.history); n > 0 && w.check.forced == 0 {
		last := d.history[n-1]
		d.tip, d.timeline, d.history = w.wal.at(d.tip, last.end), last.timeline, d.history[:n-1]
		d.newestTimeline, d.marker.Epoch, d.marker.Timeline = d.timeline, 0, 0
	}
}

// lose makes a member other than the primary one that an operator must replace. With wipe, it
// restarts without its Raft log; otherwise it keeps running until it is replaced.
func (m *machine) lose(wipe bool) (replace func()) {
	w := m.w
	if !w.settled() || m == w.primary() || !w.primary().serves() || m.pg != nil && !w.expendable(m) {
		return nil
	}
	m.markForReplacement()
	if wipe {
		m.wipeRaftLog()
	}
	return w.replaceAll
}

func (m *machine) wipeRaftLog() {
	m.kill(false)
	m.change(func() { m.outgoingID = "" })

	logs, _ := filepath.Glob(filepath.Join(m.dir, "raft*")) // the pattern is valid
	for _, dir := range logs {
		err := os.RemoveAll(dir)
		m.w.require(err == nil, "wipe %s: %v", m.name, err)
	}
	m.start()
}

// loseOthers destroys both other machines of a healthy cluster. An operator then has this node serve
// alone, and replaces them.
func loseOthers(m, _ *machine, _ time.Duration) func() {
	w := m.w
	if !w.settled() || !w.armed() || !w.expendable(m.other()) {
		return nil
	}
	for _, o := range w.machines {
		if o != m {
			o.powerOff()
			o.change(func() { o.lost, o.retired = true, true })
		}
	}
	w.abandoned = m
	w.rescue()
	return nil
}

// rescue repeats serveAlone on the last member until it agrees.
func (w *world) rescue() {
	if w.abandoned != nil && !w.abandoned.serveAlone() {
		w.schedule(second, w.rescue)
		return
	}
	w.abandoned = nil
	w.replaceAll()
}

// heal ends all faults, and has an operator do what only an operator can.
func (w *world) heal() {
	w.say(faultLine, "everything heals")
	w.locked(func() {
		w.events, w.traps = nil, nil
		clear(w.cuts)
	})
	for _, m := range w.machines {
		w.net.SetFar(m.name, memnet.FarLink{})
		m.change(func() {
			m.suspended, m.frozen, m.lowDisk, m.fullDisk, m.readOnly, m.vipDown = 0, 0, 0, 0, 0, 0
			m.fsync, m.lossy = fastFsync, false
			m.clock.resume()
			if m.pg != nil {
				m.pg.heal()
			}
		})
		m.restoreBackup()
		m.installRelease(false)
		m.powerOn()
	}
	w.rescue()
}

func (db *database) heal() {
	db.frozen, db.noResources, db.queryFaults = 0, 0, queryFaults{}
	db.reachCorruptRecord()
	if db.up && db.savepointsOpen {
		db.savepointsOpen = false
		db.write(false)
	}
	if db.up && !db.settingTooSmall {
		db.pausedAt = 0
	}
}
