package alarm

import (
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

var seeds = flag.Uint64("seeds", 3, "the number of random fault sequences")

const (
	tick = 10 * time.Second
	// settled allows for the longest retry delay, and for the turns of all members.
	settled = maxRetryDelay + 3*time.Minute
)

// judge compares what the receiver gets with what really happens. It never looks into a notifier.
type judge struct {
	*world
	trace []string
	// broken is the truth, and changed when that last changed. began has every start of a fault.
	broken  map[Kind]bool
	changed map[Kind]time.Time
	began   map[Kind][]time.Time
	// disturbed is when a member or its channel last failed or returned.
	disturbed time.Time
	// open is what the receiver believes, and announced whether it was ever told.
	open, announced map[Kind]bool
}

func (j *judge) note(format string, args ...any) {
	j.trace = append(j.trace, j.now.Format(time.TimeOnly)+" "+fmt.Sprintf(format, args...))
}

func (j *judge) require(ok bool, format string, args ...any) {
	j.t.Helper()
	if !ok {
		j.note(format, args...)
		j.t.Fatal(strings.Join(j.trace[max(0, len(j.trace)-25):], "\n"))
	}
}

func (j *judge) run(d time.Duration) {
	truth := map[Kind]bool{Workloads: j.observed[0].Fails(), Backup: j.observed[1].Fails(), NotArmed: !j.armed}
	for k, broken := range truth {
		if broken && !j.broken[k] {
			j.began[k] = append(j.began[k], j.now)
		}
		if broken != j.broken[k] {
			j.changed[k] = j.now
		}
	}
	j.broken = truth
	for range d / tick {
		before := len(j.messages)
		j.pass(tick)
		for _, m := range j.messages[before:] {
			j.receive(m)
		}
		j.checkBeliefs()
	}
}

func (j *judge) receive(m Message) {
	j.note("  got %s %s %s", m.Node, m.Kind, m.State)
	switch m.State {
	case stateFiring:
		j.require(j.broken[m.Kind], "false alarm")
		j.open[m.Kind], j.announced[m.Kind] = true, true
	case stateResolved:
		j.require(!j.broken[m.Kind], "false resolution")
		j.require(j.announced[m.Kind], "it was never announced")
		j.require(j.open[m.Kind] || j.now.Sub(j.disturbed) < settled, "a duplicate without a reason for doubt")
		j.require(len(m.Story) > 0, "no story: %s", m.Text)
		starts := j.began[m.Kind]
		if m.Kind == Workloads { // an outage right after the loss of a server is dated from that
			starts = slices.Concat(starts, j.began[NotArmed])
		}
		j.require(slices.ContainsFunc(starts, func(t time.Time) bool { return m.Since.Sub(t).Abs() <= tick }),
			"no fault began at %v", m.Since)
		if m.Kind == Workloads && j.disturbed.IsZero() {
			length := j.changed[m.Kind].Sub(j.began[m.Kind][len(j.began[m.Kind])-1])
			j.require(m.Until.Sub(m.Since) == length, "it lasted %v: %s", length, m.Text)
		}
		j.open[m.Kind] = false
	}
	anyBroken := j.broken[Workloads] || j.broken[Backup] || j.broken[NotArmed]
	j.require(m.State == stateFiring || !anyBroken || !strings.Contains(m.Text, "No action"), "%s", m.Text)
}

// checkBeliefs requires that the receiver knows the truth in time, if any member can reach it.
func (j *judge) checkBeliefs() {
	reachable := false
	for _, s := range j.members {
		reachable = reachable || !s.dead && !s.offline
	}
	if !reachable || j.now.Sub(j.disturbed) < settled {
		return
	}
	for k, broken := range j.broken {
		limit := 4 * time.Minute
		if broken && k != Workloads { // the rate limit may delay it
			limit += time.Hour
		}
		j.require(j.open[k] == broken || j.now.Sub(j.changed[k]) < limit, "%s: the receiver believes open=%v", k, j.open[k])
	}
}

func (j *judge) changeFault(r *rand.Rand) {
	switch r.IntN(6) {
	case 0, 1:
		code := []health.Code{healthcode.PodsWaiting, healthcode.PodsPending}[r.IntN(2)]
		j.observed[0] = down(code, "shop/db")
	case 2, 3:
		j.observed[0] = health.Pass(healthcode.PodsWaiting, "")
	case 4:
		j.observed[1] = health.Fail(healthcode.BackupBehind, "", nil).Say("behind")
	case 5:
		j.observed[1] = health.Pass(healthcode.BackupBehind, "")
	}
	j.note("failing: %v", health.Report(j.observed).Where(health.Condition.Fails).Keys())
}

// disturb keeps a majority running.
func (j *judge) disturb(r *rand.Rand) {
	name := []string{"a", "a", "b", "w"}[r.IntN(4)]
	s := j.members[name]
	switch n := r.IntN(4); {
	case s.dead && n == 0:
		j.note("replace %s", name)
		j.replace(name)
	case s.dead || n == 0:
		j.note("start %s", name)
		j.revive(name)
	case j.armed && n < 3:
		j.note("kill %s", name)
		j.kill(name)
	default:
		s.offline = !s.offline
		j.note("%s offline: %v", name, s.offline)
	}
	j.disturbed = j.now
}

// requireNoWrites lets time pass, in which no file may be replaced.
func (j *judge) requireNoWrites() {
	written := func() (all []time.Time) {
		for _, m := range j.rec.Members {
			if j.members[m.Name].dead {
				continue
			}
			info, err := os.Stat(j.members[m.Name].journal.file)
			j.require(err == nil, "%v", err)
			all = append(all, info.ModTime())
		}
		return all
	}
	before, messages := written(), len(j.messages)
	j.run(2 * time.Minute)
	j.require(slices.Equal(before, written()) || len(j.messages) > messages, "a write, although nothing happened")
}

func TestNotifier_ReceiverLearnsTheTruth(t *testing.T) {
	testenv.Slow(t, "simulates hours")
	for seed := range *seeds {
		t.Run(fmt.Sprint("seed=", seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 1))
			j := &judge{world: newWorld(t, "abw"), changed: map[Kind]time.Time{}, began: map[Kind][]time.Time{},
				open: map[Kind]bool{}, announced: map[Kind]bool{}}
			j.observed = []health.Condition{health.Pass(healthcode.PodsWaiting, ""), health.Pass(healthcode.BackupBehind, "")}
			allOK := slices.Clone(j.observed)
			j.run(time.Minute)
			calm := seed%4 == 0
			for range 40 {
				if calm || r.IntN(3) > 0 {
					j.changeFault(r)
				} else {
					j.disturb(r)
				}
				j.run(tick * []time.Duration{2, 2, 3, 4, 6, 9, 15, 54}[r.IntN(8)])
			}
			j.run(settled)
			j.note("all faults end, and all channels work")
			j.observed = allOK
			j.offline(false)
			j.disturbed = j.now
			j.run(settled + tick)
			j.requireNoWrites()
			j.checkCounts(calm)
		})
	}
}

// checkCounts requires that no failover is dropped, and, if no member was disturbed, that only one sent messages.
func (j *judge) checkCounts(calm bool) {
	failovers := 0
	for _, m := range j.messages {
		if m.Kind == FailedOver {
			failovers += 1 + m.LeftOut
		}
		j.require(!calm || m.Node == "a", "%s repeats a message", m.Node)
	}
	j.require(failovers >= int(j.rec.Epoch)-1, "%d of %d failovers were reported", failovers, j.rec.Epoch-1)
}
