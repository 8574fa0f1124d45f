package enginehost

import (
	"context"
	"sync/atomic"

	"kineshim/kineshim"
)

// gate is always open, with one token for each session. It is safe for concurrent use.
type gate struct{ epoch atomic.Uint64 }

// end closes the session: no more responses can be sent under its token.
func (g *gate) end() { g.epoch.Add(1) }

// Enter implements kineshim.Gate.
func (g *gate) Enter() (kineshim.Token, error) {
	return kineshim.Token{Epoch: g.epoch.Load(), Generation: 1}, nil
}

// Check implements kineshim.Gate.
func (g *gate) Check(t kineshim.Token) error {
	if t.Epoch != g.epoch.Load() {
		return kineshim.ErrTokenDead
	}
	return nil
}

// Confirm implements kineshim.Gate.
func (g *gate) Confirm(_ context.Context, t kineshim.Token, _ uint64) error { return g.Check(t) }

// Term implements kineshim.Gate.
func (g *gate) Term() uint64 { return 0 }

// Wait implements kineshim.Gate.
func (g *gate) Wait(_ context.Context, t kineshim.Token) error { return g.Check(t) }
