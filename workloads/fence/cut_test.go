package fence

import (
	"context"
	"errors"
	"math/rand/v2"
	"testing"
	"testing/synctest"
	"time"
)

// flakyPlug fails, stalls and is switched by a person at random.
type flakyPlug struct {
	t                       *testing.T
	r                       *rand.Rand
	off, readOff, permitted bool
	commands                []time.Time
}

func (p *flakyPlug) allowed() bool {
	p.permitted = p.r.IntN(5) > 0
	return p.permitted
}

func (p *flakyPlug) respond() error {
	time.Sleep(time.Duration(p.r.IntN(3)*p.r.IntN(15)) * time.Second)
	if p.r.IntN(2) == 0 {
		return errors.New("503")
	}
	return nil
}

func (p *flakyPlug) On(context.Context) error {
	p.t.Error("a cut has switched on")
	return nil
}

func (p *flakyPlug) Off(context.Context) error {
	if p.readOff || !p.permitted {
		p.t.Errorf("switched off: it has read off: %v, permitted: %v", p.readOff, p.permitted)
	}
	p.permitted, p.off, p.commands = false, p.off || p.r.IntN(3) == 0, append(p.commands, time.Now())
	return p.respond()
}

func (p *flakyPlug) IsOff(context.Context) (bool, error) {
	p.off = p.off != (p.r.IntN(10) == 0)
	if err := p.respond(); err != nil {
		return false, err
	}
	p.readOff = p.readOff || p.off
	return p.off, nil
}

func TestCut_RetriesWithinItsLimits(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		most := 0
		for seed := range uint64(2000) {
			p, began, reported := &flakyPlug{t: t, r: rand.New(rand.NewPCG(seed, 0))}, time.Now(), 0
			err := Cut(t.Context(), p, p.allowed, func(error) { reported++ })
			n := len(p.commands)
			if most = max(most, n); (err == nil) != p.readOff || reported < n-1 ||
				n > 0 && p.commands[n-1].Sub(began) >= time.Minute {
				t.Fatalf("seed %d: %v, with %d reports: %+v", seed, err, reported, p)
			}
		}
		if most != 4 {
			t.Errorf("up to %d attempts", most)
		}
	})
}
