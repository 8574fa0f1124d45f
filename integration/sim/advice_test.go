package sim

import (
	"fmt"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
)

// drastic matches advice that only a real fault justifies.
var drastic = regexp.MustCompile(`(?i).*(disk|dmesg|MTU|replace|damaged).*`)

// says returns the texts from which the member's status, page and alarms are made.
func (m *machine) says() string {
	if !m.runs() {
		return ""
	}
	var lines []string
	if m.pg == nil {
		for _, p := range m.process.voter.Status().Probes {
			lines = append(lines, p.Problem)
		}
		return strings.Join(lines, "\n")
	}
	for _, n := range m.status().GetNodes() {
		lines = append(lines, n.GetHealth())
		for _, p := range n.GetState().GetTakeoverProblems() {
			lines = append(lines, p.GetWhy())
		}
	}
	for _, c := range m.report().Where(health.Condition.Fails) {
		lines = slices.Concat(lines, []string{c.Summary}, c.Details, c.Remedy)
	}
	return strings.Join(lines, "\n")
}

// calmly returns the condition, with a check that no member gives drastic advice meanwhile.
func (w *world) calmly(is func() bool) func() bool {
	return func() bool {
		for _, m := range w.machines {
			line := drastic.FindString(m.says())
			w.require(line == "", "%s says: %s", m.name, line)
		}
		return is()
	}
}

// startAfter starts the machines one by one, each after a random pause, and waits until failover is armed.
func (w *world) startAfter(r *rand.Rand, machines []*machine) {
	for _, m := range machines {
		w.poll = second
		w.run(upTo(r, pick(r, 3*second, 30*second, 150*second)), w.calmly(func() bool { return false }))
		on(m)
		w.poll = 50 * ms
		w.run(3*second, w.calmly(w.armed))
	}
	w.await("armed", 2*time.Minute, w.calmly(w.armed))
}

func (w *world) someMachines(r *rand.Rand) (some []*machine) {
	for _, i := range r.Perm(len(w.machines))[:pick(r, 1, 1, 2, 3)] {
		some = append(some, w.machines[i])
	}
	return some
}

// SIM_HISTORIES=n runs more seeds.
func TestAdvice_IsCalmDuringJoinsAndReboots(t *testing.T) {
	for seed := range envNumber(t, "SIM_HISTORIES", 2) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 4))
			o := options{seed: seed, timing: defaultTiming, skew: 0.01, snapshotAfter: 8, clientEvery: second}
			o.whileNew = func(w *world) {
				late := w.someMachines(r)
				off(late...)
				w.startAfter(r, late)
			}
			simulate(t, o, nil, func(w *world) {
				for range 4 {
					rebooted := w.someMachines(r)
					for _, m := range rebooted {
						if m.pg != nil && pick(r, true, false) {
							m.stop(forever)
							w.await(m.name+" has stopped", 2*time.Minute, w.calmly(m.stopped))
						}
						off(m)
						m.slowDisk(pick(r, 0, 20*ms, 100*ms))
					}
					w.startAfter(r, rebooted)
				}
			})
		})
	}
}

func (m *machine) comesToSay(text string, within time.Duration) {
	defer func(poll time.Duration) { m.w.poll = poll }(m.w.poll)
	m.w.poll = second
	said := m.w.run(within, func() bool { return strings.Contains(m.says(), text) })
	m.w.require(said, "no %q within %v; %s says:\n%s", text, within, m.name, m.says())
}

func TestAdvice_NamesLastingFaults(t *testing.T) {
	for _, s := range []scenario{
		{"the standby's disk hangs", func(w *world) {
			w.b.slowDisk(40 * second)
			w.a.comesToSay("its disk is hung, or the network drops large packets", 30*second)
		}},
		{"the witness's disk hangs", func(w *world) {
			w.w.slowDisk(40 * second)
			w.fillLog(2)
			w.a.comesToSay("its disk", 30*second)
		}},
		{"the witness can't call the standby", func(w *world) {
			w.net.SetRefused("w", "b", true)
			w.a.comesToSay("shimctl witness replace", 30*second)
		}},
		{"a server never returns", func(w *world) {
			w.a.stop(forever)
			w.b.comesToSay("a was shut down", 10*second)
			off(w.a)
			w.b.comesToSay("a is unreachable", 6*time.Minute)
			w.b.shows("systemctl status kineshim", "replace")
			w.b.comesToSay("shimctl node replace a", 11*time.Minute)
		}},
	} {
		o := options{seed: 1, timing: defaultTiming, snapshotAfter: 8, clientEvery: 2 * second}
		t.Run(s.name, func(t *testing.T) { simulate(t, o, nil, s.run) })
	}
}
