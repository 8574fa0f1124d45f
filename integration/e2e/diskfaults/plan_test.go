package diskfaults

import (
	"fmt"
	"math/rand/v2"
)

type (
	role   string
	target string
	kind   string
	moment string
	ending string
)

const (
	onPrimary role = "primary"
	onStandby role = "standby"
	onWitness role = "witness"
)

// A target is a set of files.
const (
	anyFile     target = "any file"
	ownFile     target = "a file outside pgdata"
	heap        target = "kine's heap"
	lastRows    target = "kine's newest page"
	toast       target = "kine's TOAST table"
	index       target = "an index of kine"
	stateTable  target = "the state table"
	leaseTable  target = "the lease table"
	catalog     target = "a catalog"
	recentWAL   target = "recent WAL"
	controlFile target = "pg_control"
	commitLog   target = "pg_xact"
	shopCommit  target = "the application's last commit in pg_xact"
	shopTable   target = "the application's table"
	shopIndex   target = "the application's index"
)

const (
	zeroed     kind = "zeroed"
	flipped    kind = "flipped"
	truncated  kind = "truncated"
	deleted    kind = "deleted"
	rolledBack kind = "rolled back"
	unreadable kind = "EIO"
)

const (
	running     moment = "while running"
	beforeCrash moment = "before a backend crashes"
	afterStop   moment = "after a clean stop"
	afterKill   moment = "after a kill"
	afterCut    moment = "after a power cut"
)

// An ending is when a fault goes away, as with a loose cable.
const (
	never        ending = ""
	soon         ending = "within a second"
	beforeVerify ending = "between two scrubs"
	atRestart    ending = "at a restart"
)

const (
	sectorBytes = 512
	pageBytes   = 8 << 10
	// wholeFile is a length.
	wholeFile = 1 << 40
)

// plan is a case, as far as it doesn't depend on the cluster's files.
type plan struct {
	// seed determines the writes, the file within the target, and the offset.
	seed   uint64
	role   role
	target target
	kind   kind
	moment moment
	// length is how many bytes are affected. The offset is a multiple of it, or of a page.
	length int64
	// atPageStart moves the offset to the page's header.
	atPageStart bool
	// dirty: there is no checkpoint before the damage, so replay may repair it.
	dirty bool
	// frozen: the tables are vacuumed first, so that reads set no hint bits.
	frozen bool
	// newEpoch: switchovers follow the writes, so the check at the start no longer covers their commits.
	newEpoch bool
	// idle: the load starts only after the repair, so it overwrites no damaged page.
	idle bool
	// unprompted: the damage must be repaired without a request to verify.
	unprompted bool
	// read: the application reads its table on the primary before any scrub does.
	read bool
	// passes is when the fault ends. alone: the standby is down until then, so no clone can help.
	passes ending
	alone  bool
}

func (p plan) String() string {
	s := fmt.Sprintf("%s, %s, %s, %s", p.role, p.target, p.kind, p.moment)
	for _, option := range []struct {
		set  bool
		name string
	}{{p.dirty, "no checkpoint"}, {p.frozen, "frozen"}, {p.idle, "idle"}, {p.read, "read by the application"},
		{p.passes != never, "passes " + string(p.passes)}, {p.alone, "alone"}} {
		if option.set {
			s += ", " + option.name
		}
	}
	return s
}

type weighted[T any] []struct {
	weight int
	value  T
}

func (w weighted[T]) draw(rng *rand.Rand) T {
	var all []T
	for _, choice := range w {
		for range choice.weight {
			all = append(all, choice.value)
		}
	}
	return pick(rng, all)
}

// pick uses one random number whatever the length, so that later choices don't depend on it.
func pick[T any](rng *rand.Rand, from []T) T { return from[int(rng.Float64()*float64(len(from)))] }

// drawPlan returns the seed's case.
func drawPlan(seed uint64) plan {
	rng := newRand(seed, 1)
	p := plan{
		seed: seed,
		role: weighted[role]{{5, onPrimary}, {4, onStandby}, {1, onWitness}}.draw(rng),
		target: weighted[target]{{5, anyFile}, {4, ownFile}, {7, heap}, {4, toast}, {4, index}, {2, stateTable},
			{2, leaseTable}, {4, catalog}, {4, recentWAL}, {1, controlFile}, {2, commitLog}, {2, shopTable},
			{1, shopIndex}}.draw(rng),
		kind: weighted[kind]{{4, zeroed}, {3, flipped}, {2, truncated}, {2, deleted}, {4, rolledBack},
			{2, unreadable}}.draw(rng),
		moment: weighted[moment]{{5, running}, {1, beforeCrash}, {2, afterStop}, {2, afterKill}, {4, afterCut}}.draw(rng),
		length: weighted[int64]{{1, 1}, {1, 16}, {2, sectorBytes}, {1, 4096}, {5, pageBytes}, {1, 8 * pageBytes},
			{2, wholeFile}}.draw(rng),
		atPageStart: rng.IntN(3) == 0, dirty: rng.IntN(6) == 0, frozen: rng.IntN(2) == 0, idle: rng.IntN(3) == 0,
	}
	if p.kind == rolledBack { // a disk loses whole sectors
		p.length = max(p.length, sectorBytes)
	}
	if p.role == onWitness {
		if p.target = anyFile; p.moment == beforeCrash {
			p.moment = running
		}
		return p
	}
	if rng.IntN(5) == 0 {
		p.target = weighted[target]{{2, shopTable}, {1, shopIndex}}.draw(rng)
	}
	p.read = p.target.database() == shop && p.role == onPrimary && rng.IntN(3) > 0
	if relations[p.target] != "" && rng.IntN(3) == 0 {
		p.kind = weighted[kind]{{2, unreadable}, {2, flipped}, {1, zeroed}}.draw(rng)
		p.passes = weighted[ending]{{1, soon}, {2, beforeVerify}, {2, atRestart}}.draw(rng)
		// What PostgreSQL writes after reading a wrong page doesn't go away with the fault.
		p.alone = p.role == onPrimary && !p.mayPassChecksums() && rng.IntN(3) > 0
	}
	if p.read && !p.alone && p.moment != running { // otherwise the standby takes over first
		p.moment = afterCut
	}
	return p
}

// mayPassChecksums reports whether the damage can leave pages that are wrong, but valid to PostgreSQL.
func (p plan) mayPassChecksums() bool {
	return p.kind == rolledBack || p.kind == truncated || p.kind == zeroed && p.length >= pageBytes
}
