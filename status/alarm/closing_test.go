package alarm

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func down(code health.Code, applications ...string) health.Condition {
	c := health.Fail(code, "", nil).Say("APPLICATIONS ARE DOWN").Do("look")
	c.Applications = applications
	return c
}

// history is what shimctl history shows on the member.
func (s *simulated) history() (lines []string) {
	for _, in := range s.journal.read().Faults.Incidents() {
		lines = append(lines, in.Story(&s.world.rec, s.world.now)...)
	}
	return lines
}

// replace starts a member with an empty disk.
func (w *world) replace(name string) {
	w.members[name].cfg.File = filepath.Join(w.t.TempDir(), name)
	w.revive(name)
}

func TestClosing_TellsThePowerCut(t *testing.T) {
	for _, alarms := range []string{"abw", ""} {
		w := newWorld(t, alarms)
		w.takeOver("b", "the primary is silent")
		w.pass(time.Hour)
		w.got = nil
		cut := w.now
		w.kill("b")
		w.observe(10*time.Second, podsUnknown)
		w.observe(10*time.Second, down(healthcode.PodsWaiting, "shop/db", "shop/till"))
		w.observe(10*time.Second, down(healthcode.PodsPending, "shop/db", "shop/till"), poweredOff)
		w.observe(30*time.Second, down(healthcode.PodsPending, "shop/db"), poweredOff)
		w.observe(time.Minute, poweredOff)
		w.revive("b")
		w.observe(time.Minute)
		want := []string{
			"fault: b was unreachable, for 2m0s", "action: a became the primary",
			"action: applications were restarted without b", "action: kineshim switched b off",
			"down: shop/db, for 1m0s", "down: shop/till, for 30s", "risk: no automatic failover, for 2m0s",
		}
		w.kill("a")
		w.kill("w")
		w.revive("b")
		if got := w.members["b"].history(); !slices.Equal(got, want) {
			t.Errorf("alarms on %q: the history of the server that was off: %q", alarms, got)
		}
		if alarms == "" {
			continue
		}
		w.expect("a failed_over news", "a workloads wrong", "a workloads wrong", "a workloads well")
		if m := w.messages[len(w.messages)-2]; !slices.Contains(m.Story, want[4]) || m.Do[0] != "node on" {
			t.Errorf("the end of the outage:\n%s", m.Text)
		}
		if m := w.last(); !slices.Equal(m.Story, want) || !m.Since.Equal(cut) {
			t.Errorf("the closing message:\n%s", m.Text)
		}
	}
}

func TestClosing_SenderIsGone(t *testing.T) {
	for _, c := range []struct {
		name    string
		prepare func(a *simulated)
		later   []string
	}{
		{"same channel", func(*simulated) {}, nil},
		{"own channel", func(a *simulated) { a.targets[0].id = "other" }, []string{"a backup well"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, "abw")
			c.prepare(w.members["a"])
			w.observe(time.Minute, health.Fail(healthcode.BackupBehind, "", nil).Say("behind"))
			w.kill("a")
			w.revive("b")
			w.observe(2*time.Minute, health.Unsure(healthcode.BackupBehind, "", nil))
			w.expect("a backup wrong", "b failed_over news")
			w.observe(2 * time.Minute)
			w.expect("b backup well")
			w.revive("a")
			c.prepare(w.members["a"])
			w.pass(10 * time.Minute)
			w.expect(c.later...)
		})
	}
}

func TestClosing_ReplacedDisk(t *testing.T) {
	w := newWorld(t, "abw")
	w.members["w"].disk = true
	w.pass(2 * time.Minute)
	w.kill("w")
	w.pass(3 * time.Minute)
	w.expect("w disk wrong")
	w.members["w"].disk = false
	w.replace("w")
	w.pass(10 * time.Minute)
	w.expect("w disk well")
}

func TestClosing_OutageEndsWhileServerStaysOff(t *testing.T) {
	w := newWorld(t, "a")
	notReady := health.Fail(healthcode.NodeNotReady, "b", nil).Say("not Ready")
	w.observe(3*time.Minute, podsDown, notReady)
	w.kill("b")
	w.observe(time.Minute, notReady)
	if m := w.last(); m.Headline != "The applications are up again. not Ready" {
		t.Error(m.Text)
	}
}

func TestClosing_NamesProblemWithinItsGrace(t *testing.T) {
	w := newWorld(t, "a")
	w.observe(time.Minute, podsDown)
	w.observe(time.Minute, health.Fail(healthcode.KubernetesUnreachable, "a", nil).Say("k3s is down"))
	if text := w.last().Text; strings.Contains(text, "No action") || !strings.Contains(text, "still open: k3s is down") {
		t.Error(text)
	}
}

func TestClosing_AlarmInReleasedStateFile(t *testing.T) {
	w := newWorld(t, "a")
	const open = `{"backup":{"open":true,"count":1,"from":"2026-01-02T02:00:00Z"}}`
	state := `{"cluster":"","began":"2026-01-01T00:00:00Z","matters":` + open + `,"targets":{"mail":` + open + `}}`
	if err := os.WriteFile(w.members["a"].cfg.File, []byte(state), 0o600); err != nil {
		t.Fatal(err)
	}
	w.revive("a")
	w.pass(5 * time.Minute)
	w.expect("a backup well")
}

func TestNotifier_FailoverWaitsForTheNewPrimary(t *testing.T) {
	w := newWorld(t, "b")
	w.kill("a")
	w.members["b"].serves = false
	w.pass(20 * time.Second)
	w.expect()
	w.members["b"].serves = true
	w.observe(10*time.Second, down(healthcode.PodsPinned, "shop/db"))
	w.expect("b failed_over news")
	if text := w.last().Text; strings.Contains(text, "ARE DOWN") || !strings.Contains(text, "if that lasts: shop/db") {
		t.Errorf("it announces an outage that may never be closed:\n%s", text)
	}
}

func TestJournal_IsolatedMemberInventsNoOutage(t *testing.T) {
	for _, name := range []string{"b", "w"} {
		w := newWorld(t, "")
		w.pass(time.Minute)
		w.members[name].isolated = true
		w.pass(5 * time.Minute)
		w.members[name].isolated = false
		w.pass(time.Minute)
		for _, s := range w.members {
			if got := s.history(); !slices.Equal(got, []string{"fault: " + name + " was unreachable, for 5m0s"}) {
				t.Errorf("on %s: %q", s.self.Name, got)
			}
		}
	}
}

func TestJournal_SetupIsNoIncident(t *testing.T) {
	w := newWorld(t, "")
	pair := w.rec.History[1]
	w.rec.History = w.rec.History[:1]
	w.armed = false
	w.pass(time.Minute)
	pair.AtUnixMilli = w.now.UnixMilli()
	w.rec.History = append(w.rec.History, pair)
	w.pass(10 * time.Second) // the report follows the record
	if got := w.members["a"].history(); got != nil {
		t.Error(got)
	}
}

func TestJournal_WaitsForTheClock(t *testing.T) {
	w := newWorld(t, "")
	w.kill("a")
	w.now = w.now.AddDate(0, -3, 0)
	w.revive("b")
	w.pass(time.Minute)
	if got := w.members["b"].history(); got != nil {
		t.Error(got)
	}
}

func TestClosing_LaterFaultDoesNotReplaceTheStory(t *testing.T) {
	w := newWorld(t, "a")
	w.pass(time.Minute)
	db := down(healthcode.PodsWaiting, "shop/db")
	w.observe(15*time.Minute, db)
	w.observe(time.Minute, db, health.Fail(healthcode.KubernetesUnreachable, "a", nil).Say("k3s is down"))
	w.observe(time.Minute, db)
	w.observe(time.Minute)
	if m := w.last(); !slices.Contains(m.Story, "down: shop/db, for 17m0s") {
		t.Error(m.Text)
	}
}

func TestClosing_LeavesOtherProblemOfItsKindOpen(t *testing.T) {
	w := newWorld(t, "ab")
	w.members["a"].data = []health.Condition{health.Fail(healthcode.BackupDamaged, "", nil).Say("damaged")}
	w.pass(time.Minute)
	w.kill("a")
	unknown := health.Unsure(healthcode.BackupDamaged, "", nil)
	w.observe(time.Minute, unknown, health.Fail(healthcode.BackupBehind, "", nil).Say("behind"))
	w.observe(time.Minute, unknown)
	w.observe(2 * time.Minute)
	if m := w.last(); m.State != stateResolved || !slices.Contains(m.Codes, healthcode.BackupDamaged) {
		t.Error(m.Text)
	}
}

func TestClosing_FlappingOutageIsMerged(t *testing.T) {
	w := newWorld(t, "abw")
	for range 20 {
		w.observe(2*time.Minute, podsDown)
		w.observe(20 * time.Second)
	}
	w.pass(stableAfter)
	if m := w.last(); len(w.got) > flappingPerHour+2 || m.State != stateResolved || m.LeftOut == 0 {
		t.Errorf("%q, and last:\n%s", w.got, m.Text)
	}
}

func TestClosing_WaitsForAMemberThatJustFellSilent(t *testing.T) {
	w := newWorld(t, "a")
	w.kill("b")
	w.pass(10 * time.Minute)
	w.expect("a not_armed wrong")

	w.revive("b")
	w.members["w"].silent = true
	w.pass(2 * clearAfter)
	w.expect()

	w.members["w"].silent = false
	w.pass(10 * time.Second)
	w.expect("a not_armed well")
}
