package optional

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"
	"time"
)

var noon = time.Date(2027, 1, 8, 12, 0, 0, 0, time.UTC)

func leftOutBy(h history) []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return !h.Parts[name].isLeftOut() })
}

func TestHistory_UnattributedCrashes(t *testing.T) {
	for _, c := range []struct {
		atMinutes []int
		want      []string
	}{
		{[]int{0, 5, 10}, names[1:]},
		{[]int{0, 6, 12, 18, 24}, nil},
		{[]int{0, 9, 11, 12}, names[1:]},
		{[]int{0, 1, 2, 12}, names},
		{[]int{0, 1, 2, 13}, nil},
		{[]int{0, 1, 2, 3, 4}, nil},
		{[]int{0, 1, 2, 3, 4, 5, 6, 7}, names[1:]},
		{[]int{5000, 5001, 0, 1, 2}, names[1:]}, // the clock was set back
	} {
		h := parseHistory(nil)
		for _, minute := range c.atMinutes {
			h.start(ending{crashed: true}, names, "1", noon.Add(time.Duration(minute)*time.Minute))
		}
		if got := leftOutBy(h); !slices.Equal(got, c.want) {
			t.Errorf("crashes at the minutes %v leave out %v; want %v", c.atMinutes, got, c.want)
		}
	}
}

func TestHistory_PutsBackOnlySuspects(t *testing.T) {
	h := parseHistory(nil)
	for _, part := range []string{"backup", "backup", "", "", "", "", ""} {
		h.start(ending{crashed: true, part: part}, names, "1", noon)
	}
	if got := leftOutBy(h); !slices.Equal(got, []string{"backup"}) {
		t.Errorf("left out %v; want backup", got)
	}
}

func TestHistory_ReadsThatOfRelease070(t *testing.T) {
	h := parseHistory([]byte(`{"version":"0.7.0","parts":{"alarms":{"crashes":1},` +
		`"backup":{"crashes":3,"retryAt":"2027-01-09T11:00:00.123456789Z"}}}`))
	h.start(ending{}, names, "0.8.0", noon)
	if got := leftOutBy(h); !slices.Equal(got, []string{"backup"}) {
		t.Errorf("left out %v; want backup", got)
	}

	if _, retry := newRetries(names, noon).step(&h, Situation{Role: Standby}, noon); retry != "backup" {
		t.Errorf("the upgraded standby retries %q; want backup", retry)
	}
}

// tick is the resolution of a pair's history. A daemon with a bug crashes once in each.
const tick = 30 * time.Second

// pair is two servers with bugs. It judges their histories by what has really happened.
type pair struct {
	now     time.Time
	servers [2]*server
	primary int
	// bugs has the parts that crash, and whether the trace names them. primaryOnly spares the standby.
	bugs        map[string]bool
	primaryOnly bool
	// coreCrashes is how often the primary will still crash, whichever parts it runs.
	coreCrashes int
	// lastPaired is when both servers were last up.
	lastPaired time.Time
}

type server struct {
	history history
	retries *retries
	version int
	// downUntil is when its next run begins, after last. It is zero while the server runs.
	downUntil time.Time
	last      ending

	// runsSince has the parts that run. leftOutAt has those that were left out by this version.
	runsSince, leftOutAt map[string]time.Time
	// crashes has the times of its crashes, and inRow counts those since it last ran for StableAfter.
	crashes []time.Time
	inRow   int
	started time.Time
}

func (s *server) isUp() bool { return s.downUntil.IsZero() }

func (s *server) runs() []string {
	return slices.DeleteFunc(slices.Clone(names), func(name string) bool { return s.runsSince[name].IsZero() })
}

func (p *pair) end(s *server, how ending, downFor time.Duration) {
	if s.isUp() {
		s.last, s.downUntil = how, p.now.Add(downFor)
	}
	if how.crashed {
		s.crashes = append(s.crashes, p.now)
		s.inRow++
	}
}

// boot begins a run, with the history as it was stored.
func (p *pair) boot(s *server) error {
	text, err := json.Marshal(s.history)
	if err != nil {
		return err
	}

	before := leftOutBy(s.history)
	s.history = parseHistory(text)
	s.history.start(s.last, names, fmt.Sprint(s.version), p.now)
	after := leftOutBy(s.history)
	if !s.last.crashed && !slices.Equal(before, after) {
		return fmt.Errorf("a kill has changed the parts that are left out from %v to %v", before, after)
	}

	for _, name := range names {
		isNewlyOut := slices.Contains(after, name) && !slices.Contains(before, name)
		if isNewlyOut && s.last.part != name && !p.hasCrashedThrice(s) {
			return fmt.Errorf("%s is left out without cause, after the crashes at %v", name, s.crashes)
		}
		if isNewlyOut || (s.last.part == name && slices.Contains(after, name)) {
			s.leftOutAt[name] = p.now
		}

		s.runsSince[name] = p.now
		if slices.Contains(after, name) {
			delete(s.runsSince, name)
		}
	}
	s.retries, s.downUntil, s.started = newRetries(names, p.now), time.Time{}, p.now
	return nil
}

// hasCrashedThrice reports whether three crashes were within ten minutes, and the last one is that recent.
func (p *pair) hasCrashedThrice(s *server) bool {
	for i := len(s.crashes) - 1; i >= 2 && p.now.Sub(s.crashes[i]) <= 10*time.Minute+tick; i-- {
		if s.crashes[i].Sub(s.crashes[i-2]) <= 10*time.Minute {
			return true
		}
	}
	return false
}

// supervise is one step of a running server.
func (p *pair) supervise(i int) error {
	s, other := p.servers[i], p.servers[1-i]
	situation := Situation{Role: Standby}
	switch {
	case !other.isUp():
		situation.Role = Solo
	case i == p.primary:
		situation = Situation{Role: PairedPrimary, StandbyRuns: other.runs()}
	}

	_, retry := s.retries.step(&s.history, situation, p.now)
	if retry == "" {
		return nil
	}
	s.runsSince[retry] = p.now

	pause, standbySince := p.now.Sub(s.leftOutAt[retry]), other.runsSince[retry]
	switch {
	case pause < time.Hour:
		return fmt.Errorf("%s is retried after %v", retry, pause)
	case situation.Role == Solo && (pause < 24*time.Hour || p.now.Sub(p.lastPaired) < 10*time.Minute):
		return fmt.Errorf("a primary that is solo since %v retries %s after %v", p.lastPaired, retry, pause)
	case situation.Role == PairedPrimary && (standbySince.IsZero() || p.now.Sub(standbySince) < 10*time.Minute):
		return fmt.Errorf("the primary retries %s, which the standby runs since %v", retry, standbySince)
	}
	return nil
}

// crashIfBuggy ends a run that has met a bug.
func (p *pair) crashIfBuggy(i int) {
	s := p.servers[i]
	if i == p.primary && p.coreCrashes > 0 {
		p.coreCrashes--
		s.inRow = 0 // the parts aren't to blame for what follows
		p.end(s, ending{crashed: true}, tick)
		return
	}

	for _, name := range s.runs() {
		isNamed, hasBug := p.bugs[name]
		if !hasBug || (p.primaryOnly && i != p.primary) {
			continue
		}

		how := ending{crashed: true}
		if isNamed {
			how.part = name
		}
		if s.history.Retrying == name {
			s.leftOutAt[name], s.inRow = p.now, 0 // the next part's retry may follow at once
		}
		p.end(s, how, tick)
		return
	}
}

// maxInRow allows each part two crashes, and two rounds of suspicion, of which a core's crash ends the first.
var maxInRow = 2*len(names) + 2*(crashesToSuspect+1)

func (p *pair) run(d time.Duration) error {
	for end := p.now.Add(d); p.now.Before(end); p.now = p.now.Add(tick) {
		if !p.servers[p.primary].isUp() && p.servers[1-p.primary].isUp() {
			p.primary = 1 - p.primary
		}
		if p.servers[0].isUp() && p.servers[1].isUp() {
			p.lastPaired = p.now
		}

		for i, s := range p.servers {
			if !s.isUp() {
				continue
			}
			if p.now.Sub(s.started) > StableAfter {
				s.inRow = 0
			}
			if err := p.supervise(i); err != nil {
				return err
			}
		}

		for i, s := range p.servers {
			if s.isUp() {
				p.crashIfBuggy(i)
			} else if p.now.After(s.downUntil) {
				if err := p.boot(s); err != nil {
					return err
				}
			}
			if s.inRow > maxInRow {
				return fmt.Errorf("%d crashes in a row, with the bugs %v", s.inRow, p.bugs)
			}
		}
	}
	return nil
}

func (p *pair) injectFault(r *rand.Rand) {
	s := p.servers[r.IntN(2)]
	switch r.IntN(7) {
	case 0, 1:
		p.bugs[names[r.IntN(len(names))]], p.primaryOnly = r.IntN(2) == 0, r.IntN(4) == 0
		p.servers[0].inRow, p.servers[1].inRow = 0, 0
	case 2:
		clear(p.bugs)
	case 3:
		p.coreCrashes = 1 + r.IntN(12)
	case 4:
		p.end(s, ending{}, []time.Duration{tick, 20 * time.Minute, 30 * time.Hour}[r.IntN(3)])
	case 5:
		if s.isUp() { // an upgrade, which may have the fix
			s.version++
			clear(s.leftOutAt)
			p.end(s, ending{}, tick)
		}
	case 6:
		p.primary = 1 - p.primary
	}
}

func randomPair(r *rand.Rand) error {
	p := &pair{now: noon, bugs: map[string]bool{}}
	for i := range p.servers {
		p.servers[i] = &server{downUntil: noon, runsSince: map[string]time.Time{}, leftOutAt: map[string]time.Time{}}
	}
	if err := p.run(time.Minute); err != nil {
		return err
	}

	for range 12 {
		p.injectFault(r)
		lasts := []time.Duration{time.Minute, 15 * time.Minute, 2 * time.Hour, 26 * time.Hour}[r.IntN(4)]
		if err := p.run(lasts); err != nil {
			return err
		}
	}

	// The parts without a bug must return, although the others keep crashing. A suspect that fails its retry
	// has waited for a day, and the primary waits for the standby.
	if err := p.run(3 * 24 * time.Hour); err != nil {
		return err
	}
	for _, s := range p.servers {
		for _, name := range names {
			if _, hasBug := p.bugs[name]; !hasBug && s.history.Parts[name].isLeftOut() {
				return fmt.Errorf("%s is still left out: %+v", name, s.history)
			}
		}
	}
	return nil
}

// The promises: a part's bug causes a limited number of crashes; nothing is left out without crashes; the
// standby retries first, and a solo primary at most daily; and parts without a bug return.
func TestHistory_RandomPairs(t *testing.T) {
	for seed := range *seeds / 3 {
		if err := randomPair(rand.New(rand.NewPCG(seed, 1))); err != nil {
			t.Fatalf("seed %d: %v", seed, err)
		}
	}
}
