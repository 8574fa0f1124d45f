package explore

import (
	"fmt"
	"strings"
	"time"

	"kineshim/failover/decide"
)

const (
	// moveTakes orders the moves in time. A hundred of them are shorter than timing.Silence.
	moveTakes = 4 * time.Millisecond
	// maxMoves is several times the longest history. Only a cluster that never settles gets that
	// far.
	maxMoves = 600
)

// budget is how many faults, and moves out of turn, a history may still have.
type budget struct{ faults, outOfTurn int8 }

func (b budget) String() string { return fmt.Sprintf("faults=%d,outOfTurn=%d", b.faults, b.outOfTurn) }

// visit is a world on the current path.
type visit struct {
	world       world
	fingerprint fingerprint
	left        budget
	// via is the move that has led here.
	via *move
}

// search is a depth-first search. Its path is allocated once, because worlds are large.
type search struct {
	start string
	path  []visit
	// searched has, for each world and number of moves out of turn, the most faults that were tried
	// from it.
	searched map[fingerprint]int8

	// violations and exceptions have the shortest trace of each.
	violations map[string][]string
	exceptions map[exception][]string
	// wanted has the actions that a rule has asked for.
	wanted map[decide.Action]bool
	// failFast ends the search at the first violation.
	failFast bool
}

func newSearch(failFast bool) *search {
	return &search{
		path: make([]visit, maxMoves+1), searched: map[fingerprint]int8{},
		violations: map[string][]string{}, exceptions: map[exception][]string{},
		wanted: map[decide.Action]bool{}, failFast: failFast,
	}
}

func (s *search) run(from start, limit budget) {
	s.start = from.name
	s.path[0] = visit{world: from.world, fingerprint: from.world.fingerprint(), left: limit}
	s.explore(0)
}

// explore searches all histories that continue the path up to depth.
func (s *search) explore(depth int) {
	here := &s.path[depth]
	if depth == maxMoves {
		here.world.violate("the cluster never settles")
	}
	if s.report(depth) || !s.isNew(here) {
		return
	}

	for _, action := range here.world.wantedActions() {
		s.wanted[action] = true
	}

	// first is the kind of the first move that was possible. Later kinds are out of turn.
	first := fault
	for i := range allMoves {
		m := &allMoves[i]

		// Another fault after a full recovery is like a first one, and is searched as such.
		hasHadFault := here.left.faults < s.path[0].left.faults
		if m.kind == pause && first == fault && hasHadFault && here.world.isRepaired() && here.world.recovered() {
			return
		}

		left, allowed := here.left.after(m.kind, first)
		if allowed && s.take(depth, m, left) {
			first = min(first, m.kind)
			s.explore(depth + 1)
		}
	}

	if first == fault && !here.world.recovered() {
		here.world.judgeEnd()
		s.report(depth)
	}
}

// after returns what is left after a move, given the first kind that was possible before it.
func (b budget) after(next, first kind) (left budget, allowed bool) {
	busy := first == step || first == election
	isOtherCandidate := next == election && first == election

	switch {
	case next == fault:
		b.faults--
	case next == pause && busy:
		return b, false
	case busy && !isOtherCandidate:
		b.outOfTurn--
	}
	return b, b.faults >= 0 && b.outOfTurn >= 0
}

// take puts the world after a move on the path. It reports false if the move is impossible, or
// leads nowhere new. So two agents that undo each other's steps don't keep the time from passing.
func (s *search) take(depth int, m *move, left budget) bool {
	here, next := &s.path[depth], &s.path[depth+1]
	if !m.when(&here.world) {
		return false
	}

	next.world, next.left, next.via = here.world, left, m
	next.world.take(m)
	next.fingerprint = next.world.fingerprint()

	for i := depth; i >= 0 && s.path[i].left == here.left; i-- {
		if s.path[i].fingerprint == next.fingerprint {
			return false
		}
	}
	return true
}

func (w *world) take(m *move) {
	w.now = w.now.Add(moveTakes)
	m.do(w)
	if m.kind == fault {
		w.noteFault()
	}
	w.settle()
}

// isRepaired reports whether no fault lasts.
func (w *world) isRepaired() bool {
	for i := range allMoves {
		if m := &allMoves[i]; m.kind == repair && m.when(w) {
			return false
		}
	}
	return true
}

func (s *search) isNew(v *visit) bool {
	key := v.fingerprint
	key.mix(uint64(v.left.outOfTurn))
	if faults, seen := s.searched[key]; seen && faults >= v.left.faults {
		return false
	}

	s.searched[key] = v.left.faults
	return true
}

// report records what the judge has found at the end of the path, and reports whether the history
// ends.
func (s *search) report(depth int) (ends bool) {
	ledger := &s.path[depth].world.ledger
	switch {
	case ledger.violation != "":
		keepShortest(s.violations, ledger.violation, s.trace(depth))
	case ledger.occurred != noException && ledger.occurred != s.path[depth-1].world.ledger.occurred:
		keepShortest(s.exceptions, ledger.occurred, s.trace(depth))
	}
	return ledger.violation != "" || (s.failFast && len(s.violations) > 0)
}

func keepShortest[K comparable](traces map[K][]string, key K, trace []string) {
	if old, found := traces[key]; !found || len(trace) < len(old) {
		traces[key] = trace
	}
}

// trace returns the path up to depth. Faults are marked with "!", and moves out of turn with "~".
func (s *search) trace(depth int) []string {
	lines := []string{"  " + s.start}
	for i := 1; i <= depth; i++ {
		before, after := &s.path[i-1], &s.path[i]
		name := "an agent gets news"
		if after.via.name != nil {
			name = after.via.name(&before.world)
		}

		switch {
		case after.left.faults < before.left.faults:
			lines = append(lines, "! "+name)
		case after.left.outOfTurn < before.left.outOfTurn:
			lines = append(lines, "~ "+name)
		case after.via.name != nil:
			lines = append(lines, "  "+name)
		}
	}
	return lines
}

func formatTrace(trace []string) string { return "\n" + strings.Join(trace, "\n") }
