package restarts

import (
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

var seeds = flag.Int("seeds", 25, "the number of random histories")

// A kill costs at most the run, and only between recording the action and starting it.
func TestJob_KilledAtEachStep(t *testing.T) {
	stopped := 0
	for killAt, reached := 1, true; reached; killAt++ {
		simulate(t, func(w *world) {
			for _, m := range w.servers {
				m.delay, m.downtime = 5*time.Second, 10*time.Second
			}
			calls := 0
			w.interfere = func(*machine) error {
				if calls++; calls == killAt {
					panic(killed{})
				}
				return nil
			}

			w.ask(Reboot)
			for w.request().isOpen() {
				w.run(time.Second)
			}
			reached = calls >= killAt

			if w.request().Failed() {
				stopped++
				w.requireRemedyWorks()
			} else {
				w.expect(bothReboot)
			}
		})
	}

	if stopped != 2 {
		t.Errorf("%d kills have stopped the run, want one for each server", stopped)
	}
}

func TestJob_RandomHistories(t *testing.T) {
	actions, judged := 0, 0
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			withApplications(t, func(w *world) {
				random := rand.New(rand.NewPCG(uint64(seed), 0))
				w.history = [][]byte{nil}
				w.interfere = func(m *machine) error { return w.disturb(random, m) }
				if seed%4 < 2 {
					w.beginCalmReboot(random)
				}
				w.run(90 * time.Minute)

				actions, judged = actions+len(w.actions), judged+w.judged
				w.requireRemedyWorks()
			})
		})
	}

	if actions < *seeds || judged < *seeds/10 {
		t.Errorf("only %d actions in %d histories, and %d after a wait for pods", actions, *seeds, judged)
	}
}

// beginCalmReboot makes the faults of the jobs rare enough for a reboot to reach its second turn.
func (w *world) beginCalmReboot(random *rand.Rand) {
	for range 3 {
		w.disturbApplication(random)
	}
	w.interfere = func(m *machine) error {
		if random.IntN(4) > 0 {
			return nil
		}
		return w.disturb(random, m)
	}
	w.ask(Reboot)
}

func (w *world) disturb(random *rand.Rand, m *machine) error {
	switch random.IntN(250) {
	case 0, 1:
		panic(killed{})
	case 2, 3, 4:
		w.primary = 1 - w.primary
		return errors.New("the primary has changed")
	case 5, 6, 7, 8, 9, 10:
		if err := w.tryAsk([]Action{Kineshim, K3s, Reboot}[random.IntN(3)]); !errors.Is(err, ErrInProgress) {
			w.must(err)
		}
	case 11:
		w.cancel()
	case 12:
		w.put(RequestKey, w.history[random.IntN(len(w.history))])
	case 13, 14, 15: // this job stalls, and the other one continues
		w.run(time.Duration(random.IntN(120)) * time.Second)
	case 16, 17:
		m.delay = time.Duration(random.IntN(900)) * time.Second
	case 18, 19:
		w.disturbApplication(random)
	case 20:
		m.lockedUntil = time.Now().Add(time.Duration(random.IntN(300)) * time.Second)
	case 21:
		m.refusesUntil = time.Now().Add(time.Duration(random.IntN(300)) * time.Second)
	}
	return nil
}

// requireRemedyWorks ends the faults, does what a stopped run advises, and requires that a run succeeds.
func (w *world) requireRemedyWorks() {
	w.t.Helper()
	w.interfere = nil
	w.run(time.Hour)

	for _, m := range w.servers {
		remembered, err := loadMemory(m.job.StateFile)
		w.must(err)
		view, err := m.View(w.t.Context())
		w.must(err)

		if remembered.ActedFor != "" && !remembered.Acted.hasRestarted(view) {
			if m.hasRefused {
				w.t.Fatalf("%s still waits for a reboot that was refused", m.name)
			}
			m.pending = remembered.Acted.Action
			m.restart()
		}
		m.delay = time.Second
	}
	w.run(5 * time.Minute)

	for _, a := range w.applications { // pods that are broken now must not hold up the run
		a.startsIn = 0
	}
	w.actions, w.primary, w.movesBackIn = nil, 0, 0
	w.ask(Reboot)
	w.run(10 * time.Minute)
	w.expect(bothReboot)
}
