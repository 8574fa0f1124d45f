package alarm

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/health/observed"
	"kineshim/status/words"
)

// damageWorld is a cluster in which b's data is undamaged. repair replaces it.
func damageWorld(t *testing.T) (w *world, b *simulated, repair func()) {
	w = newWorld(t, "abw")
	b = w.members["b"]
	w.pass(time.Minute)
	return w, b, func() { b.data = []health.Condition{repaired(w.now)} }
}

var damaged = health.Fail(healthcode.DataDamaged, "b", nil).Say("damaged").Do("wait", "check the disk")

func repaired(at time.Time) health.Condition {
	c := health.Fail(healthcode.DataRepaired, "b", nil).Say("repaired").Do("check the disk")
	c.At = at
	return c
}

func (w *world) expectLast(headline string) {
	w.t.Helper()
	m := w.messages[len(w.messages)-1]
	if m.Headline != headline || !m.Act || !strings.Contains(m.Text, "check the disk") || m.LeftOut != 0 {
		w.t.Errorf("want %q and advice about the disk, got %+v", headline, m)
	}
}

func TestDamage_ThenRepair(t *testing.T) {
	w, b, repair := damageWorld(t)
	b.data = append(b.data, damaged)
	w.pass(10 * time.Second)
	w.expect("b damage wrong")
	b.data = []health.Condition{health.Unsure(healthcode.DataDamaged, "b", nil)} // it restarts, and clones
	w.revive("b")
	w.pass(time.Minute)
	w.expect()
	repair()
	w.pass(time.Minute)
	w.expect("b damage well")
	w.expectLast("repaired")
}

func TestDamage_EachUnseenRepairIsSentOnce(t *testing.T) {
	w, b, repair := damageWorld(t)
	for _, offline := range []bool{false, true} {
		repair()
		b.offline = offline
		w.now = w.now.Add(time.Second)
		w.revive("b")
		w.pass(time.Minute)
		b.offline = false
		w.revive("b")
		w.pass(time.Hour)
		w.expect("b damage news")
		w.expectLast("repaired")
	}
}

func TestDamage_AgainRightAfterRepair(t *testing.T) {
	w, b, repair := damageWorld(t)
	b.data = append(b.data, damaged)
	w.pass(time.Minute)
	repair()
	b.data = append(b.data, damaged)
	w.pass(time.Minute)
	w.expect("b damage wrong", "b damage well", "b damage wrong")
}

func TestDamage_ClearedWithoutRepair(t *testing.T) {
	w, b, _ := damageWorld(t)
	b.data = []health.Condition{repaired(anyTime.Add(-time.Hour))} // before alarms were set up
	b.data = append(b.data, damaged)
	w.pass(time.Minute)
	b.data = b.data[:1]
	w.pass(time.Minute)
	w.expect("b damage wrong", "b damage well")
	w.expectLast("The data is no longer damaged, but the disk needs checking.")
}

func TestDamage_ClosingMessageNamesTheDiskAfterASlowCheck(t *testing.T) {
	found := observed.DamagedData{Disks: observed.SuspectDisks{Own: "sda"}, Repair: observed.Repair{SlowCheck: "a"}}
	c := words.SayOne(health.Fail(healthcode.DataDamaged, "b", found))
	c = c.OrElse(c.Escalation.LateStep) // as the collector does

	got := resolved(Damage, factsOf(health.Report{c}), nil).Do
	if want := words.CheckDisk("b", "sda"); len(got) != 1 || got[0] != want {
		t.Errorf("the steps are %q, want %q", got, want)
	}
}
