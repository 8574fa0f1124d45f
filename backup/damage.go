package backup

import (
	"fmt"

	"kineshim/internal/damage"
)

// Damaged data isn't copied, because retention would let the copy replace the last good one.

// refuseDamagedKeys returns an error if this node's keys may be damaged.
func (m *Manager) refuseDamagedKeys() error {
	if f := m.Damage().Worst(); f.Scope >= damage.Files {
		return fmt.Errorf("nothing is copied from %s, because %w", m.Node, f)
	}
	return nil
}

// refuseDamagedDatabase returns an error if this node's copy of a database may be damaged.
func (m *Manager) refuseDamagedDatabase(name string) error {
	for _, f := range m.Damage() {
		if (damage.Verdict{f}).Affects(name) {
			return fmt.Errorf("it is not dumped on %s, because %w", m.Node, f)
		}
	}
	return nil
}

// refuseUnfitCopy returns an error if this node's keys may be damaged or outdated.
func (s *session) refuseUnfitCopy() error {
	err := s.m.refuseDamagedKeys()
	if err == nil && !s.m.isCurrent() {
		return s.m.whyDetached()
	}
	return err
}
