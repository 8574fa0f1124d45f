package recovery

import (
	"errors"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"kineshim/status/alarm"
	"kineshim/testkit/testenv"
)

// lapseJudge knows only the injected state and the messages.
type lapseJudge struct {
	// broken counts a tenant's minutes since it was last seen without any obstacle: those with a real one, and no
	// excuse. owed is the same since the last reboot, without the first minute after each interruption.
	broken, owed map[string]int
	counted      map[string]bool
	// named has the tenants that the open alarm has named.
	named  map[string]bool
	isOpen bool
	// fineFor counts the minutes without any trouble or interruption.
	fineFor, alarms int
}

func (s *alarmedSite) isInterrupted() bool {
	return s.silent > 0 || s.paused || s.maintenance != "" || s.stopped || s.unreadable
}

func (s *alarmedSite) endInterruption() {
	s.silent, s.paused, s.maintenance, s.stopped, s.unreadable = 0, false, "", false, false
}

func (j *lapseJudge) count(s *alarmedSite) {
	j.fineFor++
	for _, one := range s.tenants {
		counts := one.trouble != noTrouble && one.trouble != failingJob && !s.isInterrupted()
		switch {
		case counts:
			j.broken[one.name]++
			if j.counted[one.name] {
				j.owed[one.name]++
			}
		case one.trouble == noTrouble && !s.isInterrupted():
			j.broken[one.name], j.owed[one.name], j.named[one.name] = 0, 0, false
		case one.trouble == failingJob || one.trouble == noTrouble: // whether there is an obstacle depends on the time
			j.owed[one.name] = 0
		}
		j.counted[one.name] = counts

		if one.trouble != noTrouble || s.isInterrupted() {
			j.fineFor = 0
		}
	}
}

func (j *lapseJudge) judge(s *alarmedSite, messages []alarm.Message) error {
	for _, m := range messages {
		if j.isOpen = m.State == "wrong"; !j.isOpen {
			clear(j.named)
		}

		for _, one := range s.tenants {
			isNamed := strings.Contains(m.Text, "shop/"+one.name+":")
			j.named[one.name] = j.named[one.name] || isNamed

			switch hasLapsed := j.broken[one.name] > 60; {
			case j.isOpen && s.isInterrupted():
				return fmt.Errorf("an alarm during an interruption: %s", m.Text)
			case isNamed && !hasLapsed:
				return fmt.Errorf("an alarm after %d minutes: %s", j.broken[one.name], m.Text)
			case !j.isOpen && j.owed[one.name] > 0:
				return fmt.Errorf("resolved, although %s has an obstacle", one.name)
			}
		}
		if j.isOpen {
			j.alarms++
		}
	}

	for _, one := range s.tenants {
		if j.owed[one.name] >= 60 && j.counted[one.name] && !j.named[one.name] {
			return fmt.Errorf("no alarm has named %s", one.name)
		}
	}
	if j.isOpen && j.fineFor > 1 {
		return errors.New("the alarm is still open")
	}
	return nil
}

// disturb changes the site at random, and returns what it has done.
func (s *alarmedSite) disturb(r *rand.Rand, j *lapseJudge) string {
	if s.isInterrupted() {
		if !s.unreadable && r.IntN(10) > 0 {
			return ""
		}
		s.endInterruption()
		return "the interruption ends"
	}

	one := s.tenants[r.IntN(len(s.tenants))]

	// Most troubles must last for over an hour.
	if r.IntN(25) == 0 && (one.trouble == noTrouble || r.IntN(2) == 0) {
		all := []trouble{missingImage, newClaim, moreMemory, tooLarge, failingJob, noTrouble}
		one.trouble = all[r.IntN(len(all))]
		return fmt.Sprintf("%s: %q", one.name, one.trouble)
	}

	switch r.IntN(250) {
	case 0:
		one.writesNFS = !one.writesNFS
		return fmt.Sprintf("%s writes to NFS: %t", one.name, one.writesNFS)
	case 1:
		s.silent = time.Minute
		return "node1 is down"
	case 2:
		s.paused = true
		return "a pause"
	case 3:
		s.maintenance = fmt.Sprint("node", 1+r.IntN(2))
		return "maintenance of " + s.maintenance
	case 4, 5:
		s.unreadable = true
		return "a failed read"
	case 6:
		s.restartDaemon()
		return "kineshim restarts"
	case 7:
		s.reboot()
		s.stopped = true
		clear(j.owed)
		return "node2 reboots"
	}
	return ""
}

// An alarm names each application that has had an obstacle for an hour without an excuse, and no other one.
// It is resolved when they are gone, and not before.
func TestLapse_RandomHistories(t *testing.T) {
	seeds, alarms := uint64(2), 0
	if testenv.IsLong() {
		seeds = 20
	}

	for seed := range seeds {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			withAlarms(t, func(s *alarmedSite) { alarms += s.runHistory(rand.New(rand.NewPCG(seed, 0))) })
		})
	}

	if t.Logf("%d alarms", alarms); alarms == 0 {
		t.Error("no history has caused an alarm")
	}
}

func (s *alarmedSite) runHistory(r *rand.Rand) (alarms int) {
	const minutes, calmMinutes = 300, 3
	j := lapseJudge{
		broken: map[string]int{}, owed: map[string]int{}, counted: map[string]bool{}, named: map[string]bool{},
	}

	for minute := range minutes + calmMinutes {
		if minute >= minutes {
			s.endInterruption()
			s.tenants[0].trouble, s.tenants[1].trouble = noTrouble, noTrouble
		} else if what := s.disturb(r, &j); what != "" {
			s.t.Logf("minute %d: %s", minute, what)
		}

		j.count(s)
		if err := j.judge(s, s.pass(1)); err != nil {
			s.t.Fatalf("minute %d: %v", minute, err)
		}
	}
	return j.alarms
}
