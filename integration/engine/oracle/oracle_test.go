package oracle

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
)

// sequencesOfAPair is how many sequences a pair runs before it is replaced, so that histories stay
// short.
const sequencesOfAPair = 150

// workers run sequences at the same time, on separate pairs.
const workers = 2

// suite compares random sequences.
type suite struct {
	fresh func() (*pair, error)
	// shared: many sequences run on one pair, each on an empty keyspace at the revision that the
	// previous one left.
	shared   bool
	generate func(*rand.Rand) []Op
}

// run checks about n sequences.
func (s suite) run(t *testing.T, n int) {
	t.Helper()
	if n < 1 {
		t.Skip("no checks")
	}
	for worker := range workers {
		t.Run(fmt.Sprint(worker), func(t *testing.T) {
			t.Parallel()
			s.worker(t, max(1, n/workers))
		})
	}
}

func (s suite) worker(t *testing.T, n int) {
	perPair := 1
	if s.shared {
		perPair = sequencesOfAPair
	}
	for ; n > 0 && !t.Failed(); n -= perPair {
		p, err := s.fresh()
		if err != nil {
			t.Fatal(err)
		}
		for range min(n, perPair) {
			ops := s.generate(rand.New(rand.NewPCG(rand.Uint64(), 0)))
			if s.shared {
				ops = append(ops, emptied(ops)...)
			}
			if err := p.execute(ops); err != nil {
				s.report(t, ops, err, p.history)
				break
			}
		}
		if err := p.close(); err != nil {
			t.Error(err)
		}
	}
}

// emptied returns operations that leave an empty keyspace and no leases.
func emptied(after []Op) []Op {
	all := []Op{{Delete: &DeleteOp{Key: "\x00", End: "\x00"}}}
	seen := map[Lease]bool{}
	for _, o := range after {
		if o.Grant != nil && !seen[o.Grant.ID] {
			seen[o.Grant.ID] = true
			all = append(all, Op{Revoke: &LeaseOp{ID: o.Grant.ID}})
		}
	}
	return append(all, Op{Leases: &struct{}{}})
}

// report reduces a failure: the sequence alone on a fresh pair or, if that doesn't differ, with
// everything that ran before.
func (s suite) report(t *testing.T, ops []Op, how error, history []Op) {
	var d *difference
	if !errors.As(how, &d) {
		t.Error(how)
		return
	}
	t.Logf("after %d operations: %v", len(history), how)
	least, why := minimal(ops, s.fresh)
	if least == nil {
		least, why = minimal(history, s.fresh)
	}
	if least == nil {
		t.Errorf("not reproducible on a fresh pair:\n%s", lines(ops))
		return
	}
	path, err := keep(t.Name(), least, why)
	t.Errorf("reduced, and saved in %s (%v):\n%s\n%v", path, err, lines(least), why)
}

func etcdPair(own func() (*system, error)) func() (*pair, error) {
	return func() (*pair, error) {
		ref, err := etcds().get()
		if err != nil {
			return nil, err
		}
		other, err := own()
		if err != nil {
			return nil, errors.Join(err, ref.close())
		}
		return &pair{ref: ref, own: other}, nil
	}
}

func etcdAndEtcd() (*pair, error) {
	p, err := etcdPair(etcds().get)()
	if err == nil {
		p.renews = true
	}
	return p, err
}

func etcdAndNative() (*pair, error) {
	p, err := fresh["native"]()
	if err != nil {
		return nil, err
	}
	return etcdPair(p.get)()
}

// The comparison must depend on nothing but the requests; otherwise etcd would differ from itself.
func TestEtcd_MatchesItself(t *testing.T) {
	plain := func(rng *rand.Rand) []Op { return sequence(rng, false) }
	suite{fresh: etcdAndEtcd, shared: true, generate: plain}.run(t, checks()/8)
}

// A restart must not be visible either.
func TestEtcd_MatchesItselfAfterRestart(t *testing.T) {
	suite{fresh: etcdAndEtcd, generate: persisted}.run(t, checks()/100)
}

// persisted draws a sequence with restarts, and reads everything again afterwards.
func persisted(rng *rand.Rand) []Op {
	return append(sequence(rng, true), Op{Restart: &RestartOp{Hard: oneIn(rng, 4)}}, Op{Dump: &struct{}{}})
}

func TestNative_MatchesEtcd(t *testing.T) {
	some := func(rng *rand.Rand) []Op { return sequence(rng, oneIn(rng, 5)) } // a restart takes as long as a sequence
	suite{fresh: etcdAndNative, shared: true, generate: some}.run(t, checks())
}

func TestNative_MatchesEtcdOnFreshStores(t *testing.T) {
	suite{fresh: etcdAndNative, generate: persisted}.run(t, checks()/8)
}

func etcdAndKine() (*pair, error) {
	p, err := fresh["kine"]()
	if err != nil {
		return nil, err
	}
	q, err := etcdPair(p.get)()
	if err != nil {
		return nil, err
	}
	q.own.numbers = &numbers{}
	q.mask, q.maskEvent, q.loose = kineMask, kineMaskEvent, true
	return q, nil
}

// kine's engine is compared where kine supports the call.
func TestKine_MatchesEtcd(t *testing.T) {
	suite{fresh: etcdAndKine, generate: kineSequence}.run(t, checks()/40)
}

// These are earlier failures, and handwritten cases.
func TestNative_MatchesEtcdOnSavedSequences(t *testing.T) {
	var paths []string
	for _, pattern := range []string{"testdata/*.jsonl", foundDir + "/*.jsonl"} {
		some, err := filepath.Glob(pattern)
		if err != nil {
			t.Fatal(err)
		}
		paths = append(paths, some...)
	}
	if len(paths) == 0 {
		t.Fatal("no sequences in testdata")
	}
	for _, path := range paths {
		t.Run(strings.TrimSuffix(filepath.Base(path), ".jsonl"), func(t *testing.T) {
			t.Parallel() // some wait for leases
			ops, err := readOps(path)
			if err != nil {
				t.Fatal(err)
			}
			compare(t, etcdAndEtcd, ops)
			compare(t, etcdAndNative, ops)
		})
	}
}

// compare runs a sequence on a fresh pair.
func compare(t *testing.T, fresh func() (*pair, error), ops []Op) {
	t.Helper()
	p, err := fresh()
	if err != nil {
		t.Fatal(err)
	}
	if err := errors.Join(p.execute(ops), p.close()); err != nil {
		t.Errorf("%s and %s: %v", p.ref.name, p.own.name, err)
	}
}
