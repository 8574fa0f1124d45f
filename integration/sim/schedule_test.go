package sim

import (
	"cmp"
	"maps"
	"math/rand/v2"
	"slices"
	"time"

	"kineshim/failover/decide"
)

// The indexes of the machines.
const nodeA, nodeB, nodeW = 0, 1, 2

// scheduler generates faults from a seed: single ones, several at one step of the protocol, and
// sequences that have broken a rule before.
type scheduler struct {
	r           *rand.Rand
	kinds, cues []string
	span        time.Duration
	all         []fault
}

// common are the faults that real clusters meet most.
var common = []string{"kill", "power", "freeze", "cut", "one-way", "isolate", "switchover"}

// newSchedule returns about n faults within span, in order. In one history of eight, operators force
// promotions; in one of four, they raise the level and upgrade PostgreSQL.
func newSchedule(seed uint64, n int, span time.Duration) []fault {
	s := &scheduler{r: rand.New(rand.NewPCG(seed, 2)), span: span}
	s.cues = append(decide.RuleNames(), "elected", "promoted", "copied")
	s.kinds = slices.Concat(common, common, slices.Sorted(maps.Keys(machineFaults)), slices.Sorted(maps.Keys(dataFaults)))
	forces, upgrades := seed%8 == 7, seed%4 == 3
	s.kinds = slices.DeleteFunc(s.kinds, func(kind string) bool {
		return kind == "force" && !forces || kind == "upgrade" && !upgrades
	})
	for n = n/2 + s.r.IntN(n); len(s.all) < n; {
		switch k := s.r.IntN(10); {
		case upgrades && s.r.IntN(4) == 0:
			s.upgrade(forces)
		case k < 5:
			s.all = append(s.all, s.any(s.upTo(span)))
		case k < 8:
			s.together()
		default:
			s.sequence(forces)
		}
	}
	slices.SortStableFunc(s.all, func(a, b fault) int { return cmp.Compare(a.at, b.at) })
	return s.all
}

func (s *scheduler) upTo(d time.Duration) time.Duration { return upTo(s.r, d) }

func (s *scheduler) oneOf(kinds ...string) string { return pick(s.r, kinds...) }

func (s *scheduler) duration() time.Duration {
	d := pick(s.r, 40*ms, 200*ms, second, 3*second, 15*second)
	return d/2 + s.upTo(d)
}

func (s *scheduler) any(at time.Duration) fault {
	f := fault{kind: pick(s.r, s.kinds...), node: s.r.IntN(3), at: at, lasts: s.duration()}
	if dataFaults[f.kind] != nil {
		f.node = s.r.IntN(2)
	}
	f.other = (f.node + 1 + s.r.IntN(2)) % 3
	return f
}

// together adds several faults at the same moment, or at the same step of the protocol.
func (s *scheduler) together() {
	at, cue, by, late := s.upTo(s.span), pick(s.r, s.cues...), s.r.IntN(2), pick(s.r, 3*ms, 30*ms, 500*ms)
	cued := s.r.IntN(3) > 0
	for range 1 + s.r.IntN(3) {
		f := s.any(at)
		if cued {
			f.cue, f.by, f.late = cue, by, late
		} else {
			f.at += s.upTo(second)
		}
		s.all = append(s.all, f)
	}
}

// begin starts faults whose times count from one moment. Either data node may be x.
func (s *scheduler) begin() (x, y int, add func(fault)) {
	at, x := s.upTo(s.span), s.r.IntN(2)
	return x, 1 - x, func(f fault) {
		f.at, f.lasts = f.at+at, cmp.Or(f.lasts, s.duration())
		if f.other == f.node {
			f.other = (f.node + 1) % 3
		}
		s.all = append(s.all, f)
	}
}

func (s *scheduler) sequence(forces bool) {
	x, y, add := s.begin()
	switch n := s.r.IntN(12); {
	case n == 0: // the data nodes are cut from each other, and the witness restarts
		add(fault{kind: "cut", node: x, other: y, lasts: 2 * second})
		add(fault{kind: "kill-mute", node: nodeW, at: 300*ms + s.upTo(1500*ms), lasts: 5*ms + s.upTo(100*ms)})
	case n == 1: // the other node hears of a promotion only when both have changed sides
		add(fault{kind: "isolate", node: y, lasts: 1500*ms + s.upTo(second)})
		add(fault{kind: "one-way", node: x, other: y, cue: "take-over", by: x, late: 4 * ms, lasts: 800 * ms})
		add(fault{kind: "isolate", node: x, cue: "start-engine", by: x, late: 500 * ms, lasts: 3 * second})
	case n == 2: // a node that pairs is cut off, or dies, before it knows the outcome
		add(fault{kind: "crash-backend", node: x})
		add(fault{kind: s.oneOf("isolate", "cut", "freeze"), node: x, other: y, cue: "pair", by: x, late: 5 * ms})
		add(fault{kind: s.oneOf("isolate", "kill", "power"), node: x, cue: "pair", by: x, late: 700 * ms})
	case n == 3: // rows that the standby lacks become visible, and the primary is lost
		add(fault{kind: s.oneOf("cut", "freeze-postgres"), node: y, other: x, lasts: second + s.upTo(2*second)})
		add(fault{kind: "crash-backend", node: x, at: 50*ms + s.upTo(500*ms)})
		add(fault{kind: "power", node: x, at: 300*ms + s.upTo(800*ms), lasts: 3 * second})
	case n == 4: // a power cut of both damages one, and they return in any order
		add(fault{kind: s.oneOf("short-wal", "short-wal", "bad-table-page", "bad-catalog", "missing-wal"), node: x})
		add(fault{kind: "power", node: y, at: 1})
		add(fault{kind: s.oneOf("no-resources", "slow-disk", "isolate"), node: y, at: s.upTo(10 * second)})
	case n == 5: // the responses to a new member's first entries are late or lost
		lost := pick(s.r, nodeW, y)
		add(fault{kind: "lose-raft-log", node: lost, lasts: 10 * ms})
		add(fault{kind: s.oneOf("slow-disk", "one-way", "lossy"), node: lost, other: x, at: s.upTo(2 * second)})
		add(fault{kind: s.oneOf("power", "isolate", "stop"), node: x, cue: "pair", by: x, late: 3 * second})
	case n == 6: // a leader with entries that nobody else has gets a full disk
		add(fault{kind: "isolate", node: x, lasts: second + s.upTo(2*second)})
		add(fault{kind: "pause", node: x, at: s.upTo(400 * ms), lasts: s.upTo(100*ms) + ms})
		add(fault{kind: "full-disk", node: x, at: 500*ms + s.upTo(second), lasts: 2*second + s.upTo(10*second)})
	case n == 7: // the standby is down for longer than the primary keeps its WAL
		add(fault{kind: "power", node: y, lasts: 8 * second})
		add(fault{kind: "lose-slot", node: x, at: 6 * second})
	case n == 8 && forces: // an operator forces the node that is behind, while the other may still serve
		add(fault{kind: "power", node: y, lasts: 2 * second})
		add(fault{kind: s.oneOf("isolate", "power"), node: x, at: 2*second + s.upTo(2*second), lasts: 15 * second})
		add(fault{kind: "force", node: y, at: 4 * second, lasts: 10 * second})
		add(fault{kind: "kill-postgres", node: x, at: 2*second + s.upTo(8*second)})
	case n == 9: // one node's PostgreSQL hangs, and the other one restarts with less WAL
		add(fault{kind: "freeze-postgres", node: y, lasts: second + s.upTo(15*second)})
		add(fault{kind: "short-wal", node: x, at: s.upTo(second), lasts: ms + s.upTo(2*second)})
		add(fault{kind: s.oneOf("freeze", "one-way", "lossy"), node: x, other: y, at: s.upTo(5 * second)})
	case n == 10: // the standby must take over with a corrupt record
		add(fault{kind: "corrupt-wal", node: y, lasts: second + s.upTo(3*second)})
		if s.r.IntN(2) == 0 {
			add(fault{kind: s.oneOf("failing-wal-scan", "hung-wal-scan"), node: y, lasts: s.upTo(20 * second)})
		}
		if s.r.IntN(3) == 0 {
			add(fault{kind: "switchover", node: y, at: s.upTo(second)})
		} else {
			add(fault{kind: s.oneOf("power", "kill", "kill-postgres", "isolate", "stop"), node: x, at: s.upTo(second)})
		}
	default: // a process is paused between a request and its response
		for range 4 {
			add(fault{kind: s.oneOf("freeze", "suspend"), node: x, at: s.upTo(20 * second), lasts: s.upTo(3 * second)})
		}
	}
}

// upgrade moves the cluster to a new database on y, with a fault in the middle.
func (s *scheduler) upgrade(forces bool) {
	x, y, add := s.begin()
	add(fault{kind: "raise", node: x, lasts: 5 * second})
	add(fault{kind: "upgrade", node: y, lasts: 5 * second})
	switch n := s.r.IntN(5); {
	case n == 0: // the primary doesn't learn whether the record has changed
		add(fault{
			kind: s.oneOf("isolate", "cut", "freeze", "kill"), node: x, other: nodeW,
			cue: "copied", by: y, late: 6 * ms,
		})
		add(fault{kind: s.oneOf("kill-postgres", "crash-backend", "kill"), node: x, cue: "copied", by: y, late: second})
	case n == 1: // the new database is complete, and its node fails
		add(fault{
			kind: s.oneOf("kill", "power", "isolate", "cut", "freeze", "replace"), node: y, other: x,
			cue: s.oneOf("copied", "adopt"), by: y, late: 50 * ms,
		})
	case n == 2: // the primary fails while the rest is copied
		add(fault{
			kind: s.oneOf("kill-postgres", "crash-backend", "kill", "stop", "freeze-postgres", "renew"), node: x,
			cue: "stop-writes", by: x, late: 100 * ms,
		})
	case n == 3 && forces: // the new primary is lost before the other has a copy
		add(fault{kind: s.oneOf("power", "isolate"), node: y, cue: "adopt", by: y, late: 4 * second, lasts: 20 * second})
		add(fault{kind: "force", node: x, cue: "adopt", by: y, late: 5 * second, lasts: 15 * second})
	default: // the primary changes its timeline between the copy and the rest
		add(fault{kind: s.oneOf("kill-postgres", "crash-backend", "isolate"), node: x, at: s.upTo(2 * second)})
	}
}
