package record

import (
	"math/rand/v2"
	"testing"
)

// member is a record with the index of its last log entry.
type member struct {
	Record
	index uint64
}

// advance applies commands, between which elections take entries of the log.
func (m member) advance(t *testing.T, r *rand.Rand, commands int) member {
	t.Helper()
	for range commands {
		c := Command{Kind: Pause, By: "a", AtUnixMilli: r.Int64()}
		if m.Paused {
			c.Kind = Resume
		}
		m = member{apply(t, m.Record, c), m.index + 1 + r.Uint64N(2)}
	}
	return m
}

func (m member) contradicts(other member) bool {
	return m.Contradicts(m.index, other.Mark(other.index))
}

func TestContradicts_OnlyIfEachSideHasItsOwnEvents(t *testing.T) {
	for seed := range uint64(100) {
		r := rand.New(rand.NewPCG(seed, 1))
		common := member{paired(t), 5}.advance(t, r, r.IntN(2*maxHistory))

		longer := common.advance(t, r, r.IntN(2*maxHistory))
		if longer.contradicts(common) || common.contradicts(longer) {
			t.Errorf("seed %d: a history contradicts its own beginning", seed)
		}

		left, right := common.advance(t, r, 1+r.IntN(maxHistory/4)), common.advance(t, r, 1+r.IntN(maxHistory/4))
		if !left.contradicts(right) && !right.contradicts(left) {
			t.Errorf("seed %d: neither side of a split sees it", seed)
		}
	}
}

func TestContradicts_NotAcrossGenerationsOrWithoutAHistory(t *testing.T) {
	old := member{apply(t, paired(t), Command{Kind: Solo, By: "a"}), 6}
	alone := member{apply(t, paired(t), Command{Kind: Alone, By: "b", Node: "b", ServerID: "b-2"}), 7}

	for _, other := range []member{alone, {Record{}, 9}} {
		if old.contradicts(other) || other.contradicts(old) {
			t.Errorf("%+v contradicts %+v", other.Mark(other.index), old.Mark(old.index))
		}
	}
}

// Members of different versions compare it.
func TestMark_HasAFixedDigest(t *testing.T) {
	r := apply(t, Record{}, initCommand())
	if got, want := r.Mark(3), (Mark{Index: 3, Epoch: 1, Event: "cd6aaf319a5105a9"}); got != want {
		t.Errorf("Mark() = %+v; want %+v", got, want)
	}
}
