package quota

import (
	"context"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/kineshim/kinetable"
	"kineshim/kineshim/mvcc"
	"kineshim/kineshim/native/keyspace"
)

// store runs guards in virtual time, on a keyspace without a table.
type store struct {
	t            *testing.T
	keys         *keyspace.Keyspace
	hasRetention bool
	memory       atomic.Pointer[Memory]
	saved        atomic.Pointer[kinetable.QuotaState]
	saves        atomic.Int64

	guard *Guard
	stop  func()
}

func simulate(t *testing.T, memoryBytes int64, run func(*store)) {
	synctest.Test(t, func(t *testing.T) {
		s := &store{t: t, keys: keyspace.New(keyspace.Config{}), stop: func() {}}
		s.keys.Begin(kinetable.Meta{LastID: 1, Revision: 1, Untouched: true})
		s.memory.Store(&Memory{Bytes: memoryBytes, Compared: true})
		s.saved.Store(&kinetable.QuotaState{BaselineBytes: kinetable.NoBaseline})
		defer s.keys.Abandon()
		defer func() { s.stop() }()
		run(s)
	})
}

func (s *store) restart() {
	s.stop()
	s.guard = New(Config{
		Keys: s.keys, Stored: *s.saved.Load(), HasRetention: s.hasRetention, Log: slog.New(slog.DiscardHandler),
		Memory: func() Memory { return *s.memory.Load() },
		Save: func(_ context.Context, state kinetable.QuotaState) error {
			s.saved.Store(&state)
			s.saves.Add(1)
			return nil
		},
		Compact: func(_ context.Context, revision int64) error {
			s.compact(revision)
			return nil
		},
	})

	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { s.guard.Run(ctx) })
	s.stop = func() {
		cancel()
		running.Wait()
	}
	synctest.Wait()
}

func (s *store) compact(revision int64) {
	s.keys.CompactedRev.Store(revision)
	s.keys.DeletedRev.Store(revision)
	s.keys.Forget(s.t.Context())
}

// commit changes the keys in one revision, whatever the guard says.
func (s *store) commit(deleted bool, keys ...string) {
	id, revision := s.keys.CommittedID(), s.keys.Committed()+1
	for _, key := range keys {
		id++
		s.keys.Index.Append(mvcc.Change{Key: key, ID: id, Mod: revision, Deleted: deleted})
	}
	s.keys.Commit(id, revision)
}

func numbered(count int) (keys []string) {
	for n := range count {
		keys = append(keys, fmt.Sprintf("/key/%06d", n))
	}
	return keys
}

// write updates a key for a duration, and compacts at an interval unless that is 0.
func (s *store) write(perMinute int, duration, interval time.Duration) (overdueAfter time.Duration) {
	previous := s.keys.Committed()
	for elapsed := time.Minute; elapsed <= duration; elapsed += time.Minute {
		for range perMinute {
			s.commit(false, "/updated")
		}
		time.Sleep(time.Minute)

		if overdueAfter == 0 && s.guard.Usage().Uncompacted > 0 {
			overdueAfter = elapsed
		}
		if interval > 0 && elapsed%interval == 0 { // like Kubernetes, to the revision of the last round
			s.compact(previous)
			previous = s.keys.Committed()
		}
	}
	return overdueAfter
}

const twoGB = 2 << 30

func TestGuard_QuietIfSomebodyCompactsOrNobodyWrites(t *testing.T) {
	for name, run := range map[string]func(*store) time.Duration{
		"Kubernetes":           func(s *store) time.Duration { return s.write(300, 5*time.Hour, 5*time.Minute) },
		"an interval of 1h":    func(s *store) time.Duration { return s.write(300, 5*time.Hour, time.Hour) },
		"idle":                 func(s *store) time.Duration { return s.write(0, 5*time.Hour, 0) },
		"a write every minute": func(s *store) time.Duration { return s.write(1, 5*time.Hour, 0) },
		"a retention": func(s *store) time.Duration {
			s.hasRetention = true
			s.restart()
			return s.write(300, 5*time.Hour, 0)
		},
		"k3s is stopped after a burst": func(s *store) time.Duration {
			return s.write(10_000, 4*time.Minute, 0) + s.write(0, 5*time.Hour, 0) + s.write(300, time.Hour, 5*time.Minute)
		},
	} {
		simulate(t, twoGB, func(s *store) {
			s.restart()
			if after := run(s); after != 0 {
				t.Errorf("%s: a compaction was overdue after %v", name, after)
			}
		})
	}
}

func TestGuard_StoresNothingWhileKubernetesCompacts(t *testing.T) {
	simulate(t, twoGB, func(s *store) {
		s.restart()
		s.write(300, time.Hour, 5*time.Minute)
		if got := s.saves.Load(); got != 1 {
			t.Errorf("the state was stored %d times; want only the baseline", got)
		}
	})
}

func TestGuard_ReportsMissingCompactionAcrossRestarts(t *testing.T) {
	simulate(t, twoGB, func(s *store) {
		s.restart()
		s.write(300, 2*time.Hour, 0)
		s.restart()
		if after := s.write(300, 2*time.Hour, 0); after < 55*time.Minute || after > 65*time.Minute {
			t.Fatalf("overdue %v after the restart; want after three hours in total", after)
		}
		if u := s.guard.Usage(); u.Size.Total() > u.LimitBytes/50 {
			t.Errorf("Usage() = %+v; want the report long before memory is short", u)
		}

		s.restart()
		if s.guard.Usage().Uncompacted == 0 {
			t.Error("a restart has ended the report")
		}

		s.stop()
		s.compact(s.keys.Committed() - 30_000) // under a primary that doesn't update the state
		s.restart()
		if got := s.guard.Usage().Uncompacted; got != 0 {
			t.Errorf("Uncompacted = %v after a compaction; want 0", got)
		}
	})
}

func TestGuard_OwnCompactionsAreNoRemedy(t *testing.T) {
	simulate(t, 4<<20, func(s *store) {
		s.restart()
		if after := s.write(300, time.Hour, 0); after == 0 || after > 25*time.Minute {
			t.Fatalf("overdue after %v; want about 20 minutes for a history that grows this fast", after)
		}

		s.restart()
		if u := s.guard.Usage(); s.keys.Compacted() <= 0 || u.Uncompacted == 0 || u.Refusing {
			t.Errorf("compacted revision %d, Usage() = %+v; want a compaction, the report, and no refusal",
				s.keys.Compacted(), u)
		}
	})
}

// A release before 0.8.0 doesn't report its memory, and may be on the smaller server.
func TestGuard_AllowanceWaitsForOtherServersMemory(t *testing.T) {
	simulate(t, twoGB, func(s *store) {
		s.memory.Store(&Memory{Bytes: twoGB})
		s.commit(false, numbered(10_000)...)
		size := s.keys.Size().Total()
		s.restart()
		time.Sleep(time.Minute)

		small := &Memory{Bytes: 2 * size, Compared: true}
		s.memory.Store(small)
		s.restart()
		if u := s.guard.Usage(); !u.NearLimit || u.Refusing || u.LimitBytes != size*11/10 {
			t.Errorf("Usage() = %+v; want only the alarm, and a limit of %d", u, size*11/10)
		}

		s.memory.Store(&Memory{Bytes: twoGB, Compared: true})
		time.Sleep(time.Minute)
		s.memory.Store(small)
		s.restart()
		if u := s.guard.Usage(); !u.Refusing {
			t.Errorf("Usage() = %+v; want no allowance once the keys have fitted", u)
		}
	})
}

func TestGuard_HistoryFromBeforeUpgradeOnlyCausesAlarm(t *testing.T) {
	simulate(t, 1<<20, func(s *store) {
		for range 10_000 {
			s.commit(false, "/updated")
		}
		s.restart()
		time.Sleep(time.Minute)
		if u := s.guard.Usage(); !u.NearLimit || u.Refusing || s.keys.Compacted() > 0 {
			t.Fatalf("compacted revision %d, Usage() = %+v; want only the alarm", s.keys.Compacted(), u)
		}

		s.write(1100, time.Minute, 0)
		if s.keys.Compacted() <= 0 {
			t.Error("the history has grown by a tenth, and wasn't compacted")
		}
	})
}

func TestGuard_KeysAtLimitKeepRecentHistory(t *testing.T) {
	simulate(t, 4<<20, func(s *store) {
		s.restart()
		s.commit(false, numbered(10_000)...)
		s.write(100, 5*time.Minute, 0)
		if u := s.guard.Usage(); !u.Refusing || s.keys.Compacted() > 0 {
			t.Errorf("compacted revision %d, Usage() = %+v; want a refusal, but no compaction that frees little",
				s.keys.Compacted(), u)
		}
	})
}

func TestGuard_AcceptsKeysAfterAllAreDeleted(t *testing.T) {
	simulate(t, 1<<20, func(s *store) {
		s.restart()
		s.commit(false, numbered(10_000)...)
		s.commit(true, numbered(10_000)...)
		if s.guard.CheckPut([]byte("/new")) == nil {
			t.Error("a key was accepted although the history is far over the limit")
		}

		time.Sleep(time.Minute)
		if err := s.guard.CheckPut([]byte("/new")); err != nil {
			t.Fatalf("CheckPut() = %v with only the newest revision's tombstones left", err)
		}
		s.write(1, time.Minute, 0)
		if u := s.guard.Usage(); u.NearLimit || u.Refusing {
			t.Errorf("Usage() = %+v; want the tombstones to be compacted", u)
		}
	})
}
