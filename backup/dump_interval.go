package backup

import (
	"context"
	"errors"
	"fmt"
	"time"

	"kineshim/internal/config"
)

const (
	// dumpShare keeps the default schedule from spending more than 5% of the time on a dump.
	dumpShare = 20
	// dumpPatience is how long a dump may be overdue before that is a problem. It allows for maxYields,
	// and for the other slow work.
	dumpPatience = 30 * time.Minute
)

// ownInterval returns a database's dump_every; 0 if it has none.
func (m *Manager) ownInterval(name string) time.Duration {
	for _, a := range m.Settings().Applications.Databases {
		if a.Name == name {
			return a.DumpEvery
		}
	}
	return 0
}

// dumpInterval returns the time between a database's dumps. Only the default grows for a slow dump.
func (s *session) dumpInterval(name string, d databaseState) time.Duration {
	if own := s.m.ownInterval(name); own != 0 {
		return own
	}
	if s.settings.DatabasesEvery != config.DefaultDatabasesEvery {
		return s.settings.DatabasesEvery
	}
	return max(config.DefaultDatabasesEvery, dumpShare*d.took)
}

// thinDumps limits the dumps of a database that has more than one an hour. That can't wait for the nightly
// retention: by then, they could have filled the destination.
func (s *session) thinDumps(ctx context.Context, name string) {
	if own := s.m.ownInterval(name); own == 0 || own >= time.Hour {
		return
	}

	s.m.mu.Lock()
	stored, damaged := s.stored, s.m.health.damage != ""
	s.m.mu.Unlock()
	if !damaged {
		s.removeIfAllowed(ctx, stored.SurplusDumps(s.history, name))
	}
}

// checkLateDumps notes the databases that have missed their own interval twice. No dump has to fail for
// that: it may hang, be too slow, or wait for other work.
func (m *Manager) checkLateDumps(j *job, now time.Time) {
	databases := m.Settings().Applications.Databases
	m.mu.Lock()
	defer m.mu.Unlock()

	var late []error
	for _, a := range databases {
		if a.DumpEvery == 0 || !m.uploading || !j.listed {
			continue
		}
		if now.Sub(j.database(a.Name, now).currentAt) > 2*a.DumpEvery {
			late = append(late, fmt.Errorf("%s: its dump is late for dump_every %v: "+
				"raise that if the dumps take longer", a.Name, a.DumpEvery))
		}
	}
	m.health.late.set(errors.Join(late...), now)
}

// dumpFailure returns why databases aren't being backed up. An error says more than the delay that it causes.
func (h *outcomes) dumpFailure(now time.Time) failure {
	if !h.dump.lasts(minOverdue, now) && h.late.lasts(dumpPatience, now) {
		return h.late
	}
	return h.dump
}
