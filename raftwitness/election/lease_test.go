package election

import (
	"testing"
	"time"
)

// clock is a clock that tests set.
type clock struct{ at time.Duration }

func (c *clock) now() time.Duration { return c.at }

func newTestLease() (*Lease, *clock) {
	c := &clock{at: time.Hour}
	return NewLease(time.Second, c.now), c
}

func TestLeaseIsShorterThanThePromise(t *testing.T) {
	l, c := newTestLease()
	l.Contacted("b", 3, c.at)
	if got := l.Left(3); got != 700*time.Millisecond {
		t.Errorf("a promise of 1 s gives a lease of %v", got)
	}
	c.at += 699 * time.Millisecond
	if got := l.Left(3); got != time.Millisecond {
		t.Error(got)
	}
	c.at += time.Millisecond
	if got := l.Left(3); got != 0 {
		t.Error(got)
	}
	c.at += time.Hour
	if got := l.Left(3); got != 0 {
		t.Error(got)
	}
}

func TestLeaseCountsFromWhenTheRequestWasSent(t *testing.T) {
	l, c := newTestLease()
	sent := c.at
	c.at += 600 * time.Millisecond // the answer took that long
	l.Contacted("b", 3, sent)
	if got := l.Left(3); got != 100*time.Millisecond {
		t.Error(got)
	}
	if age, ok := l.Age("b", 3); !ok || age != 600*time.Millisecond {
		t.Error(age, ok)
	}
}

func TestThereIsNoLeaseWithoutAContactInTheTerm(t *testing.T) {
	l, c := newTestLease()
	if l.Left(0) != 0 || l.Left(3) != 0 {
		t.Error("a lease without any contact")
	}
	l.Contacted("b", 3, c.at)
	if l.Left(2) != 0 || l.Left(4) != 0 || l.Left(0) != 0 {
		t.Error("a contact of term 3 gives a lease in another")
	}
	if _, ok := l.Age("b", 4); ok {
		t.Error("a contact of term 3 has an age in term 4")
	}
	if _, ok := l.Age("w", 3); ok {
		t.Error("a voter that never answered has an age")
	}
}

func TestLease_UsesNewestContactOfAnyVoter(t *testing.T) {
	l, c := newTestLease()
	l.Contacted("b", 3, c.at)
	l.Contacted("w", 3, c.at+300*time.Millisecond)
	if got := l.Left(3); got != time.Second {
		t.Error(got)
	}
	l.Contacted("w", 3, c.at+100*time.Millisecond) // an older answer that came late
	if got := l.Left(3); got != time.Second {
		t.Errorf("an answer that came late moved the lease to %v", got)
	}
	l.Contacted("w", 2, c.at+time.Hour) // of an older term
	if got := l.Left(3); got != time.Second {
		t.Errorf("a contact of an older term moved the lease to %v", got)
	}
	l.Contacted("w", 4, c.at) // of a newer term, though sent earlier
	if got, old := l.Left(4), l.Left(3); got != 700*time.Millisecond || old != 700*time.Millisecond {
		t.Errorf("term 4: %v, term 3 by the other voter: %v", got, old)
	}
}

func TestLease_ForfeitIsPermanent(t *testing.T) {
	l, c := newTestLease()
	l.Contacted("b", 3, c.at)
	l.Forfeit(3)
	if l.Left(3) != 0 || !l.IsForfeited(3) {
		t.Error("the lease survives")
	}
	c.at += time.Millisecond
	l.Contacted("b", 3, c.at)
	l.Contacted("w", 3, c.at)
	if l.Left(3) != 0 {
		t.Error("a new contact brings it back")
	}
	l.Forfeit(2) // a late notice for an older term
	if !l.IsForfeited(3) || !l.IsForfeited(1) {
		t.Error("an older term takes the newer one back")
	}
	l.Contacted("b", 4, c.at)
	if l.IsForfeited(4) || l.Left(4) != 700*time.Millisecond {
		t.Error("the next term has no lease")
	}
}

func TestBootTime_Advances(t *testing.T) {
	a := BootTime()
	for deadline := time.Now().Add(time.Second); BootTime() == a; {
		if time.Now().After(deadline) {
			t.Fatal("CLOCK_BOOTTIME stands still")
		}
	}
	if b := BootTime(); a <= 0 || b < a {
		t.Error(a, b)
	}
}

func TestLease_IgnoresReplacedVoter(t *testing.T) {
	now := time.Minute
	l := NewLease(time.Second, func() time.Duration { return now })
	l.Contacted("w-1", 3, now)
	l.Contacted("b-1", 3, now-500*time.Millisecond)
	if l.Left(3) != 700*time.Millisecond {
		t.Error(l.Left(3))
	}
	l.Forget(func(server string) bool { return server == "w-1" })
	if l.Left(3) != 200*time.Millisecond {
		t.Error(l.Left(3))
	}
}

func TestLease_RevokedAnswersDoNotCount(t *testing.T) {
	l, c := newTestLease()
	sent := c.at
	l.Contacted("w", 3, sent)

	c.at += time.Millisecond
	l.Revoke("w")
	l.Contacted("w", 3, sent) // an answer that was in flight
	if _, heard := l.Age("w", 3); l.Left(3) != 0 || !heard {
		t.Errorf("Left() = %v, heard: %v; want no lease, but the contact", l.Left(3), heard)
	}

	l.Contacted("w", 3, c.at)
	if l.Left(3) == 0 {
		t.Error("a later answer gives no lease")
	}
}
