package restarts

import (
	"errors"
	"testing"
	"time"

	"kineshim/internal/health/healthcode"
)

func TestReboot_WaitsForALock(t *testing.T) {
	for locked := range 2 {
		simulate(t, func(w *world) {
			w.servers[locked].lockedUntil = time.Now().Add(8 * time.Minute)
			w.ask(Reboot)
			w.run(7 * time.Minute)
			if q := w.request(); q.has(Begun) || q.next().Waiting != errLocked.Error() {
				w.t.Fatalf("during the lock: %+v", q)
			}

			w.run(10 * time.Minute)
			w.expect(bothReboot)
		})
	}
}

func TestReboot_LockForAWholeWindowIsNamed(t *testing.T) {
	withWork(t, Reboot, "", func(w *world) {
		w.servers[0].lockedUntil = time.Now().Add(3 * time.Hour)
		w.run(3 * time.Hour)
		w.expect("", healthcode.WindowMissed)
		w.expectAlarmSays(healthcode.WindowMissed, errLocked.Error())

		w.run(24 * time.Hour)
		w.expect("node1 reboot")
	})
}

func TestReboot_RefusedIsNoBegunTurn(t *testing.T) {
	simulate(t, func(w *world) {
		w.servers[1].refusesUntil = time.Now().Add(time.Hour)
		w.ask(Reboot)
		w.run(5 * time.Minute)
		w.expect("", healthcode.RestartStopped)

		w.ask(K3s)
		w.run(time.Hour)
		w.expect("node2 k3s node1 k3s")

		w.ask(Reboot)
		w.run(10 * time.Minute)
		w.expect(bothReboot)
	})
}

func TestReboot_OtherErrorsLeaveTheTurnBegun(t *testing.T) {
	simulate(t, func(w *world) {
		w.servers[1].refusal = errors.New("timeout")
		w.ask(Reboot)
		w.run(time.Hour)
		w.cancel()
		w.run(time.Hour)

		if err := w.tryAsk(Reboot); !errors.Is(err, ErrInProgress) {
			w.t.Fatalf("a request while a reboot may be pending: %v", err)
		}
	})
}
