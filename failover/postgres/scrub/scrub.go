// Package scrub reads all data of a running PostgreSQL to find damage.
package scrub

import (
	"context"
	"errors"

	"kineshim/internal/damage"
)

// Scrubber reads all data of the running server.
type Scrubber struct{}

// Scrub returns nil if the data is intact, a damage.Finding if it is damaged, and any other error if
// it couldn't finish.
func (s *Scrubber) Scrub(ctx context.Context, pace damage.Pace, progress damage.Progress) error {
	return errors.ErrUnsupported
}
