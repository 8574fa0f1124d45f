package gate

import (
	"context"
	"errors"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/record"
	"kineshim/internal/record/recordtest"
)

// fakeVoter is a Voter that the test controls.
type fakeVoter struct {
	rec   atomic.Pointer[record.Record]
	lease atomic.Int64
	// afterRecord runs after Record has read its result.
	afterRecord func()
	// confirm is ConfirmLeadership.
	confirm func() error
}

func (v *fakeVoter) ConfirmLeadership(context.Context, uint64) error { return v.confirm() }
func (v *fakeVoter) VotingTerm() uint64                              { return 0 }

func (v *fakeVoter) Record() (*record.Record, uint64) {
	if v.afterRecord != nil {
		defer v.afterRecord()
	}
	return v.rec.Load(), 1
}
func (v *fakeVoter) LeaseLeft() time.Duration { return time.Duration(v.lease.Load()) }
func (v *fakeVoter) set(r *record.Record)     { v.rec.Store(r) }
func (v *fakeVoter) setLease(d time.Duration) { v.lease.Store(int64(d)) }

// sentinel is alive until dead is set.
type sentinel struct {
	dead atomic.Bool
	late bool // the exit hasn't been noticed yet
}

func (s *sentinel) Alive() bool { return !s.dead.Load() }
func (s *sentinel) Ended() bool { return s.dead.Load() && !s.late }

type gateFixture struct {
	*Gate
	voter    *fakeVoter
	sentinel *sentinel
}

// openGate returns a gate that is open in session {1, 1} under the record, confirmed, without a
// lease.
func openGate(rec *record.Record) *gateFixture {
	g := &gateFixture{voter: &fakeVoter{}, sentinel: &sentinel{}}
	g.voter.set(rec)
	g.Gate = New(g.voter)
	g.Confirmed.Store(true)
	g.Begin(Token{Epoch: 1, Generation: 1}, g.sentinel)
	g.Open()
	return g
}

func TestGate_Check(t *testing.T) {
	const lease = 100 * time.Millisecond
	for _, c := range []struct {
		name               string
		rec                *record.Record
		confirmed, pairing bool
		lease              time.Duration
		want               error
	}{
		{"solo, confirmed", recordtest.Solo(), true, false, 0, nil},
		{"solo, confirmed, with a lease", recordtest.Solo(), true, false, lease, nil},
		{"solo, not confirmed since the start", recordtest.Solo(), false, false, 0, ErrNoLease},
		{"solo, not confirmed, with a lease", recordtest.Solo(), false, false, lease, nil},
		{"solo, perhaps paired", recordtest.Solo(), true, true, 0, ErrNoLease},
		{"solo, perhaps paired, with a lease", recordtest.Solo(), true, true, lease, nil},
		{"paired without a lease", recordtest.Paired(), true, false, 0, ErrNoLease},
		{"paired with a lease", recordtest.Paired(), true, false, lease, nil},
		{"another epoch", recordtest.FailedOver(), true, false, lease, ErrTokenDead},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := openGate(c.rec)
			g.Confirmed.Store(c.confirmed)
			g.Pairing.Store(c.pairing)
			g.voter.setLease(c.lease)
			if err := g.Check(Token{Epoch: 1, Generation: 1}); !errors.Is(err, c.want) {
				t.Errorf("Check: %v, want %v", err, c.want)
			}
			if _, err := g.Enter(); (err == nil) != (c.want == nil) {
				t.Errorf("Enter: %v", err)
			}
		})
	}
}

func TestGate_Confirm(t *testing.T) {
	errSilent := errors.New("no voter answers")
	solo, paired := recordtest.Solo(), recordtest.Paired()
	for _, c := range []struct {
		name string
		// The record changes from before to after while the voter waits for its answer.
		before, after *record.Record
		pairing       bool
		answer, want  error
	}{
		{"paired, answered", paired, paired, false, nil, nil},
		{"paired, unanswered", paired, paired, false, errSilent, errSilent},
		{"perhaps paired, unanswered", solo, solo, true, errSilent, errSilent},
		{"solo, so nobody is asked", solo, paired, false, errSilent, nil},
		{"goes solo", paired, solo, false, errSilent, nil},
		{"elected again after a successor", paired, recordtest.FailedOver(), false, nil, ErrTokenDead},
		{"learns that its successor is solo", paired, recordtest.FailedOver(), false, errSilent, ErrTokenDead},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := openGate(c.before)
			g.Pairing.Store(c.pairing)
			g.voter.setLease(time.Second)
			g.voter.confirm = func() error {
				g.voter.set(c.after)
				return c.answer
			}

			if err := g.Confirm(t.Context(), Token{Epoch: 1, Generation: 1}, 0); !errors.Is(err, c.want) {
				t.Errorf("Confirm() = %v; want %v", err, c.want)
			}
		})
	}
}

// A pairing may be committed and known between the two reads of a check. In the other order, the
// cluster would seem to be solo for certain although it isn't anymore.
func TestGate_ReadsPairingBeforeRecord(t *testing.T) {
	g := openGate(recordtest.Solo())
	g.Pairing.Store(true)
	g.voter.afterRecord = func() {
		g.voter.set(recordtest.Paired())
		g.Pairing.Store(false)
	}
	if err := g.Check(Token{Epoch: 1, Generation: 1}); !errors.Is(err, ErrNoLease) {
		t.Errorf("Check: %v, want %v", err, ErrNoLease)
	}
}

// A primary that was cut off, and is elected again, gets its lease when it has applied what it had
// missed. A request that has waited for the lease must not be answered under the old record.
func TestGate_ReadsLeaseBeforeRecord(t *testing.T) {
	g := openGate(recordtest.Paired())
	g.voter.afterRecord = func() {
		g.voter.set(recordtest.FailedOver())
		g.voter.setLease(time.Second)
	}
	if err := g.Check(Token{Epoch: 1, Generation: 1}); err == nil {
		t.Error("an answer of epoch 1 is given in epoch 2")
	}
}

func TestGate_TokenDiesWithSession(t *testing.T) {
	for name, end := range map[string]func(*gateFixture){
		"the sentinel dies":              func(g *gateFixture) { g.sentinel.dead.Store(true) },
		"End":                            func(g *gateFixture) { g.End("over") },
		"a new generation":               func(g *gateFixture) { g.Begin(Token{Epoch: 1, Generation: 2}, &sentinel{}) },
		"the peer reports a later epoch": func(g *gateFixture) { g.Learn(2) },
		"a new epoch":                    func(g *gateFixture) { g.voter.set(recordtest.FailedOver()) },
	} {
		t.Run(name, func(t *testing.T) {
			g := openGate(recordtest.Solo())
			token, err := g.Enter()
			if err != nil {
				t.Fatal(err)
			}
			end(g)
			if err := g.Check(token); !errors.Is(err, ErrTokenDead) {
				t.Errorf("Check: %v, want %v", err, ErrTokenDead)
			}
		})
	}
}

func TestGate_NoResponseAfterPostgresExits(t *testing.T) {
	g := openGate(recordtest.Solo())
	g.sentinel.dead.Store(true)
	g.sentinel.late = true
	token, err := g.Enter()
	if err != nil {
		t.Fatalf("Enter made a system call: %v", err)
	}
	if err := g.Check(token); !errors.Is(err, ErrTokenDead) {
		t.Errorf("Check: %v, want %v", err, ErrTokenDead)
	}
	if g.Admits() {
		t.Error("Admits is true")
	}
	g.sentinel.late = false
	if _, err := g.Enter(); err == nil {
		t.Error("a request is admitted although the exit has been noticed")
	}
}

func TestGate_IgnoresPeersOlderEpoch(t *testing.T) {
	g := openGate(recordtest.Solo())
	g.Learn(1)
	g.Learn(0)
	if _, err := g.Enter(); err != nil {
		t.Error(err)
	}
}

// Requests in progress are still answered when the gate closes for new ones.
func TestGate_CloseLetsRunningRequestsFinish(t *testing.T) {
	g := openGate(recordtest.Solo())
	token, err := g.Enter()
	if err != nil {
		t.Fatal(err)
	}
	g.Close("switching over to b")
	var closed ClosedError
	if _, err := g.Enter(); !errors.As(err, &closed) || closed.Why != "switching over to b" || g.IsOpen() || g.Admits() {
		t.Errorf("Enter: %v", err)
	}
	if err := g.Check(token); err != nil {
		t.Errorf("Check: %v", err)
	}
	g.Open()
	if _, err := g.Enter(); err != nil || !g.Admits() {
		t.Errorf("Enter, open again: %v", err)
	}
}

// An open gate without a session means that PostgreSQL has exited since the last decision.
func TestGate_OpenWithoutSessionAdmitsNothing(t *testing.T) {
	g := openGate(recordtest.Solo())
	g.End("PostgreSQL has exited")
	g.Open()
	if _, err := g.Enter(); err == nil || g.Admits() {
		t.Errorf("Enter: %v", err)
	}
}

func TestGate_Wait(t *testing.T) {
	t.Run("until lease renewed", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			g := openGate(recordtest.Paired())
			began := time.Now()
			time.AfterFunc(30*time.Millisecond, func() { g.voter.setLease(time.Second) })
			if err := g.Wait(t.Context(), Token{Epoch: 1, Generation: 1}); err != nil {
				t.Error(err)
			}
			if d := time.Since(began); d < 30*time.Millisecond || d > 30*time.Millisecond+waitPoll {
				t.Errorf("waited %v", d)
			}
		})
	})
	t.Run("until the token is dead", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			g := openGate(recordtest.Paired())
			time.AfterFunc(30*time.Millisecond, func() { g.voter.set(recordtest.FailedOver()) })
			if err := g.Wait(t.Context(), Token{Epoch: 1, Generation: 1}); !errors.Is(err, ErrTokenDead) {
				t.Error(err)
			}
		})
	})
	t.Run("until the caller gives up", func(t *testing.T) {
		synctest.Test(t, func(t *testing.T) {
			g := openGate(recordtest.Paired())
			ctx, cancel := context.WithTimeout(t.Context(), time.Second)
			defer cancel()
			began := time.Now()
			if err := g.Wait(ctx, Token{Epoch: 1, Generation: 1}); !errors.Is(err, context.DeadlineExceeded) ||
				time.Since(began) != time.Second {
				t.Errorf("%v after %v", err, time.Since(began))
			}
		})
	})
}

func TestGate_OverIgnoresExpiredLease(t *testing.T) {
	g := openGate(recordtest.Paired())
	g.voter.setLease(time.Second)
	token := Token{Epoch: 1, Generation: 1}
	if g.Over(token) {
		t.Error("over though all is well")
	}
	g.voter.setLease(0)
	if g.Over(token) {
		t.Error("over though the lease may be renewed")
	}
	g.voter.setLease(time.Second)
	g.Close("switching over to b")
	if !g.Over(token) {
		t.Error("not over in a switchover")
	}
	g.Open()
	g.sentinel.dead.Store(true)
	if !g.Over(token) {
		t.Error("not over although PostgreSQL has exited")
	}
}
