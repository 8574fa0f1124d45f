package restarts

import (
	"errors"
	"os"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

const bothReboot = "node2 reboot node1 reboot"

func TestJob_KeepsItsOrderThroughAFailover(t *testing.T) {
	simulate(t, func(w *world) {
		w.ask(Reboot)
		if err := w.tryAsk(K3s); !errors.Is(err, ErrInProgress) {
			w.t.Fatalf("a second request: %v", err)
		}

		w.primary = 1
		w.run(10 * time.Minute)
		w.expect(bothReboot)
	})
}

func TestJob_NeverFreesABegunTurn(t *testing.T) {
	for name, fault := range map[string]func(*machine){
		"it stays down":           func(m *machine) { m.downtime = 3 * time.Hour },
		"its shutdown is delayed": func(m *machine) { m.delay = 3 * time.Hour },
	} {
		t.Run(name, func(t *testing.T) {
			simulate(t, func(w *world) {
				fault(w.servers[1])
				w.ask(Reboot)
				w.run(time.Hour)
				w.expect("node2 reboot", healthcode.RestartStopped)

				w.cancel()
				w.run(time.Hour)
				if err := w.tryAsk(Reboot); !errors.Is(err, ErrInProgress) {
					w.t.Fatalf("a request after the timeout and a cancel: %v", err)
				}

				w.run(2 * time.Hour)
				w.expect("")
				w.ask(Reboot)
			})
		})
	}
}

func TestJob_StopsBeforeAnyAction(t *testing.T) {
	cause := errors.New("the cause")
	for want, fault := range map[string]func(*world){
		"node1 might not start again: the cause": func(w *world) { w.servers[0].unstartable = cause },
		"node2 can't begin: the cause":           func(w *world) { w.servers[0].busy = cause },
		"node2 has failed to reboot: the cause":  func(w *world) { w.servers[1].refusal = cause },
		"node1 has restarted before its turn":    func(w *world) { w.servers[0].instance++ },
		"node2 hasn't acknowledged":              func(w *world) { w.servers[1].nextStep = time.Now().Add(time.Hour) },
		"node2 can't begin: paused": func(w *world) {
			w.problem = new(health.Fail(healthcode.FailoverPaused, "", nil).Say("paused"))
		},
	} {
		simulate(t, func(w *world) {
			w.ask(Reboot)
			fault(w)
			w.run(2 * time.Hour)

			w.expect("", healthcode.RestartStopped)
			if got := w.request().Stopped; !strings.Contains(got, want) {
				t.Errorf("stopped with %q, want %q", got, want)
			}
		})
	}
}

func TestJob_IgnoresOnlyWhatItCures(t *testing.T) {
	const pending = "the service must be restarted to apply listen"
	needs := func(member string, need healthcode.Need) health.Condition {
		return health.Fail(healthcode.SettingsUnapplied, member, nil).With(healthcode.Needs, need)
	}
	from070 := func(warnings ...string) health.Condition {
		return health.Fail(healthcode.SettingsUnapplied, "node2", nil).Because(warnings...)
	}
	expired := health.Fail(healthcode.K3sCertificateExpired, "node2", nil).Say("expired")

	for _, c := range []struct {
		action  Action
		problem health.Condition
		want    string
	}{
		// These outlast node2's restart, so node1 is spared.
		{K3s, expired, "node2 k3s"},
		{Kineshim, needs("node2", healthcode.NeedsRestart), "node2 kineshim"},
		{Kineshim, from070(pending, "the extension x isn't preloaded yet"), "node2 kineshim"},

		{Kineshim, expired, ""},
		{Kineshim, needs("witness", healthcode.NeedsRestart), ""},
		{Kineshim, needs("node2", healthcode.NeedsOperator).Because(pending), ""},
		{Kineshim, from070(pending, "the file is invalid"), ""},
		{Kineshim, health.Unsure(healthcode.RestartNeeded, "node2", nil).Say("PostgreSQL is no longer installed."), ""},
	} {
		simulate(t, func(w *world) {
			w.problem = &c.problem
			w.ask(c.action)
			w.run(30 * time.Minute)
			w.expect(c.want, healthcode.RestartStopped)
		})
	}
}

func TestJob_ContinuesWhileAPartIsLeftOut(t *testing.T) {
	simulate(t, func(w *world) {
		w.problem = new(health.Fail(healthcode.PartLeftOut, "node2", nil).Say("crashed"))
		w.ask(Kineshim)
		w.run(30 * time.Minute)
		w.expect("node2 kineshim node1 kineshim")
	})
}

func TestJob_ContinuesWhileKeysOrHistoryGrow(t *testing.T) {
	for _, code := range []health.Code{healthcode.KeysNearLimit, healthcode.CompactionMissing} {
		simulate(t, func(w *world) {
			w.problem = new(health.Fail(code, "", nil).Say("growing"))
			w.ask(Kineshim)
			w.run(30 * time.Minute)
			w.expect("node2 kineshim node1 kineshim")
		})
	}
}

func TestJob_ContinuesWhileADatabaseIsRefused(t *testing.T) {
	simulate(t, func(w *world) {
		w.problem = new(health.Fail(healthcode.DatabaseRefused, "node1", nil).Say("it filled the lock table"))
		w.ask(Kineshim)
		w.run(30 * time.Minute)
		w.expect("node2 kineshim node1 kineshim")
	})
}

func TestJob_RestoredKeyDoesNothing(t *testing.T) {
	for cancelAfter := 10 * time.Second; cancelAfter < 4*time.Minute; cancelAfter += 10 * time.Second {
		simulate(t, func(w *world) {
			w.ask(Reboot)
			w.run(cancelAfter)
			w.cancel()
			w.run(2 * time.Minute)
			w.actions = nil

			for _, value := range w.history {
				w.put(RequestKey, value)
				w.run(4 * time.Minute)
				w.expect("")
				w.must(w.store().RequireIdle(w.t.Context()))
			}
		})
	}
}

func TestJob_RestoredKeyRaisesNoDismissedAlarm(t *testing.T) {
	simulate(t, func(w *world) {
		w.servers[1].unstartable = errors.New("unknown key")
		w.ask(Reboot)
		w.run(10 * time.Minute)
		w.expect("", healthcode.RestartStopped)

		w.cancel()
		w.run(2 * time.Minute)

		for _, value := range w.history {
			w.put(RequestKey, value)
			w.run(4 * time.Minute)
			w.expect("")
		}
	})
}

func TestJob_ReplacedServerEndsItsTurn(t *testing.T) {
	simulate(t, func(w *world) {
		lost := w.servers[1]
		lost.downtime = time.Hour
		w.ask(Reboot)
		w.run(30 * time.Minute)
		w.must(os.Remove(lost.job.StateFile))
		w.run(time.Hour)
		w.expect("node2 reboot", healthcode.RestartStopped)

		lost.downtime = time.Minute
		w.ask(Reboot)
		w.run(10 * time.Minute)
		w.expect(bothReboot)
	})
}

func TestJob_RefusesAnUnknownAction(t *testing.T) {
	simulate(t, func(w *world) {
		w.ask("poweroff")
		w.run(10 * time.Minute)
		w.expect("", healthcode.RestartStopped)

		w.cancel()
		w.run(2 * time.Minute)
		w.expect("")
	})
}
