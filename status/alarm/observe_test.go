package alarm

import (
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/testkit/testenv"
)

var (
	podsDown    = health.Fail(healthcode.PodsWaiting, "", nil).Say("down").Do("node off")
	podsUnknown = health.Unsure(healthcode.PodsWaiting, "", nil)
	maintenance = health.Fail(healthcode.MaintenanceOn, "a", nil).Say("maintenance").Do("end it")
)

func (w *world) observe(d time.Duration, conditions ...health.Condition) {
	w.observed = conditions
	w.pass(d)
}

func (w *world) last() Message { return w.messages[len(w.messages)-1] }

// Conditions change at random, and members restart. A resolution is sent only while the conditions of its
// kind that have fired are OK, and an outage that lasts is never left unannounced.
func TestNotifier_SendsOnlyWhatIsTrue(t *testing.T) {
	testenv.Slow(t, "simulates hours")
	codes := []health.Code{healthcode.PodsWaiting, healthcode.PodsPending, healthcode.BackupBehind,
		healthcode.BackupDumpFailing}
	for seed := range uint64(5) {
		r, w := rand.New(rand.NewPCG(seed, 0)), newWorld(t, "abw")
		w.observed = make([]health.Condition, len(codes))
		for i, code := range codes {
			w.observed[i] = health.Pass(code, "")
		}
		failed := map[health.Code]bool{} // and not OK since
		for range 40 {
			i := r.IntN(len(codes))
			c := &w.observed[i]
			c.Status = []health.Status{health.OK, health.OK, health.Failing, health.Unknown}[r.IntN(4)]
			failed[c.Code] = c.Fails() || failed[c.Code] && c.Status != health.OK
			if r.IntN(3) == 0 {
				w.revive([]string{"a", "b", "w"}[r.IntN(3)])
			}
			before := len(w.messages)
			w.pass(2 * time.Minute)
			for code, still := range failed {
				kind := Kind(healthcode.Lookup(code).Alarm)
				if still && slices.ContainsFunc(w.messages[before:], func(m Message) bool {
					return m.Kind == kind && m.State == stateResolved
				}) {
					t.Fatalf("seed %d: %s was resolved, although %s isn't OK: %q", seed, kind, code, w.got)
				}
			}
			sent := slices.DeleteFunc(slices.Clone(w.messages), func(m Message) bool { return m.Kind != Workloads })
			if c.Fails() && healthcode.Lookup(c.Code).Impact.IsOutage() &&
				(len(sent) == 0 || sent[len(sent)-1].State != stateFiring) {
				t.Fatalf("seed %d: %s was not announced: %q", seed, c.Code, w.got)
			}
		}
	}
}

func TestNotifier_DrillsDoNotSilenceAnOutage(t *testing.T) {
	w := newWorld(t, "a")
	for range 5 {
		w.observe(time.Minute, podsDown)
		w.expect("a workloads wrong")
		w.observe(time.Minute)
		w.expect("a workloads well")
	}
}

func TestNotifier_AnnouncesWorseProblemOfOpenAlarm(t *testing.T) {
	w := newWorld(t, "ab")
	w.observe(2*time.Hour, maintenance)
	w.expect("a workloads wrong")
	w.members["a"].dead, w.members["b"].serves = true, true
	w.observe(time.Minute, maintenance, podsDown)
	w.expect("b workloads wrong")
	w.observe(5*time.Minute, maintenance, podsUnknown)
	w.expect()
	w.observe(time.Minute, maintenance)
	if w.expect("b workloads wrong"); w.last().Headline != "The applications are up again. maintenance" {
		t.Errorf("after the outage: %s", w.last().Text)
	}
}

func TestNotifier_OldEvidenceResolvesNothing(t *testing.T) {
	w := newWorld(t, "a")
	verified := func(at time.Time) health.Condition {
		return health.Condition{Code: healthcode.BackupDamaged, Status: health.OK, At: at}
	}
	w.pass(time.Minute)
	w.observe(time.Minute, health.Fail(healthcode.BackupDamaged, "", nil).Say("damaged"))
	w.revive("a")
	w.observe(time.Hour, verified(anyTime))
	w.expect("a backup wrong")
	w.observe(time.Minute, verified(w.now))
	w.expect("a backup well")
}

func TestNotifier_LastingUnknownIsAProblem(t *testing.T) {
	w := newWorld(t, "abw")
	w.observe(9*time.Minute, podsUnknown)
	w.expect()
	w.pass(2 * time.Minute)
	if w.expect("a health wrong"); !strings.Contains(w.last().Text, "pods_waiting has no result") {
		t.Error(w.last().Text)
	}
	w.observe(time.Minute)
	w.expect("a health well")
}

func TestNotifier_NoActionOnlyIfWholeReportSaysSo(t *testing.T) {
	for want, observed := range map[string][]health.Condition{
		"No action is required.": nil,
		"It is not known yet":    {podsUnknown},
		"Action is required.":    {health.Fail(healthcode.WritesLost, "b", nil).Say("lost").Do("recover them")},
	} {
		w := newWorld(t, "a")
		w.observe(time.Minute, observed...)
		w.takeOver("b", "the primary is silent")
		w.pass(20 * time.Second)
		if w.expect("a failed_over news"); !strings.Contains(w.last().Text, want) {
			t.Errorf("want %q in:\n%s", want, w.last().Text)
		}
	}
}

// A release before 0.4.0 didn't store which conditions had fired.
func TestNotifier_InheritedAlarmNeedsAllConditions(t *testing.T) {
	w := newWorld(t, "a")
	w.observe(time.Minute, health.Fail(healthcode.BackupBehind, "", nil).Say("behind"))
	w.members["a"].state.Conditions[Backup].Fired = nil
	w.observe(5*time.Minute, health.Unsure(healthcode.BackupDumpFailing, "", nil))
	w.expect("a backup wrong")
	w.observe(time.Minute)
	w.expect("a backup well")
}

var poweredOff = health.Fail(healthcode.ServerSwitchedOff, "b", nil).Say("b is off").Do("node on")

func TestNotifier_DrillsDoNotSilenceAPowerCut(t *testing.T) {
	w := newWorld(t, "a")
	for range perHour {
		w.got = nil
		w.observe(20*time.Second, poweredOff)
		w.expect("a workloads wrong")
		w.observe(time.Minute)
	}
}

func TestCompose_FailoverWithPowerCutNeedsAction(t *testing.T) {
	off := poweredOff
	off.Impact = health.Attention
	m := compose(FailedOver, condition{Facts: takeover{from: "b", to: "a"}.facts()}, health.Report{off})
	if !m.Act || !slices.Equal(m.Do, []string{"node on", statusCommand}) {
		t.Errorf("%+v", m)
	}
}
