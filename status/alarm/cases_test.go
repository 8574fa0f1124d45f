package alarm

import (
	"strings"
	"testing"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
)

func recoveredOn(server string, claims ...string) health.Condition {
	c := health.Fail(healthcode.VolumeRecovered, server, nil).Say("%s has recovered applications.", server)
	for _, claim := range claims {
		c = c.Because(claim + " lacks its changes")
	}
	return c
}

func (w *world) expectText(want string) {
	w.t.Helper()
	if text := w.last().Text; !strings.Contains(text, want) {
		w.t.Errorf("the last message lacks %q:\n%s", want, text)
	}
}

// The condition lasts for a day, and each rollback in that time needs its own message.
func TestNotifier_NamesEachRecovery(t *testing.T) {
	first := recoveredOn("a", "shop/wiki")
	for sender, later := range map[string][]health.Condition{
		"a": {recoveredOn("a", "shop/vault", "shop/wiki")},
		"b": {first, recoveredOn("b", "shop/vault")},
	} {
		w := newWorld(t, "abw")
		w.observe(2*time.Minute, first)
		w.expect("a lost_writes wrong")

		w.observe(2*time.Minute, later...)
		w.expect(sender + " lost_writes wrong")
		w.expectText("shop/vault")
	}
}

func TestNotifier_RepeatsNoRecovery(t *testing.T) {
	w := newWorld(t, "abw")
	both := recoveredOn("a", "shop/vault", "shop/wiki")
	w.observe(time.Minute, both)
	w.expect("a lost_writes wrong")

	w.revive("a")
	w.observe(time.Minute, health.Unsure(healthcode.VolumeRecovered, "a", nil))
	w.observe(time.Minute, both)
	w.observe(time.Minute, recoveredOn("a", "shop/vault")) // the earlier one is a day old
	w.expect()

	w.observe(time.Minute)
	w.expect("a lost_writes well")
}

func TestNotifier_ReportsARecoveryFromWhileItWasStopped(t *testing.T) {
	w := newWorld(t, "abw")
	w.observe(time.Minute, recoveredOn("a", "shop/wiki"))

	w.revive("a")
	w.observe(time.Minute, recoveredOn("a", "shop/vault", "shop/wiki"))
	w.expect("a lost_writes wrong", "a lost_writes wrong")
	w.expectText("shop/vault")
}

func lapsedOnB(obstacle string, applications ...string) health.Condition {
	c := health.Fail(healthcode.VolumeRecoveryLapsed, "b", nil).Say("b can't recover an application.")
	for _, name := range applications {
		c = c.Because(name + ": " + obstacle)
		c = c.Add(healthcode.Recoveries, healthcode.Recovery{Application: name, Obstacle: obstacle})
	}
	return c
}

func TestNotifier_NamesEachLapseOnce(t *testing.T) {
	w := newWorld(t, "abw")
	w.observe(2*time.Minute, lapsedOnB("1 GB is missing", "shop/wiki"))
	w.observe(2*time.Minute, lapsedOnB("2 GB are missing", "shop/wiki"))
	w.expect("a backup wrong")

	w.observe(2*time.Minute, lapsedOnB("2 GB are missing", "shop/vault", "shop/wiki"))
	w.expect("a backup wrong")
	w.expectText("shop/vault")

	w.observe(2 * time.Minute)
	w.expect("a backup well")
	w.expectText("Resolved: the automatic recovery")
}

// The notice must not hide a backup's own alarm, which has the same kind.
func TestNotifier_ReportsAFailingBackupDuringALapse(t *testing.T) {
	w := newWorld(t, "abw")
	lapse := lapsedOnB("an image is missing", "shop/wiki")
	w.observe(2*time.Minute, lapse)

	w.observe(2*time.Minute, lapse, health.Fail(healthcode.BackupDamaged, "", nil).Say("The backup is damaged."))
	w.expect("a backup wrong", "a backup wrong")
	w.expectText("The backup is damaged.")
}

func TestNotifier_ReportsAnotherPartThatIsLeftOut(t *testing.T) {
	leftOut := func(parts ...string) health.Condition {
		return health.Fail(healthcode.PartLeftOut, "a", nil).Say("a runs without %q.", parts).
			With(healthcode.Crashed, parts)
	}
	w := newWorld(t, "abw")
	w.observe(5*time.Minute, leftOut("backup"))
	w.expect("a health wrong")

	w.observe(5*time.Minute, leftOut("backup", "workloads"))
	w.expect("a health wrong")
	w.expectText("workloads")

	w.observe(5*time.Minute, leftOut("workloads"))
	w.expect()
}
