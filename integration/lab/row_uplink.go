package lab

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"kineshim/internal/config"
	"kineshim/status/alarm"
)

const (
	routerReboot = 90 * time.Second
	// siteAlarmWithin covers the detection of a dead link, and the lab's delay of an alarm.
	siteAlarmWithin = time.Minute

	siteIsUnreachable = "SITE UNREACHABLE"
	siteIsReachable   = "The site is reachable again."
	keptServing       = "The servers kept serving."
)

// uplinkRows are about the alarms of a remote witness that hears neither server.
var uplinkRows = []Row{
	{"96a", "remote W with the default delay; the router reboots for 90 s", "full service, and no outage alarm", "A",
		remote(routerReboots)},
	{"96b", "remote W with a short delay; the uplink is lost, and then flaps",
		"W reports an unreachable site, and then that the servers kept serving", "A", remote(uplinkFlaps)},
	{"96c", "remote W with a short delay; both servers lose power",
		"W reports an unreachable site, and doesn't claim that the servers kept serving", aOrB, remote(siteLosesPower)},
}

func routerReboots(t *Trial) {
	t.witnessUsesDefaultDelay()

	began := time.Now()
	t.routerDrops(t.Net.Uplink.Blocked, func() {
		t.Do("the router reboots", t.Net.Uplink.BlockAll)
		t.OnlyServes(t.A, routerReboot)
	})
	t.Do("the router gets a new public address", t.Net.Uplink.ChangeAddress)
	t.Do("the uplink returns", t.Net.Uplink.Unblock)
	t.armedWith(t.A)

	t.OnlyServes(t.A, 2*config.DefaultNobodyServesAfter) // until a message about a past outage would be sent
	t.PauseAtMost(began, unnoticedAtMost)
	if got := t.outageAlarms(); len(got) > 0 {
		t.Failf("alarms about an outage: %q; want none", got)
	}
}

func uplinkFlaps(t *Trial) {
	began := time.Now()
	for flap := range 3 {
		t.routerDrops(t.Net.Uplink.Blocked, func() {
			t.Do("the uplink is lost", t.Net.Uplink.BlockAll)
			if flap == 0 {
				t.awaitOutageAlarm(siteIsUnreachable)
			}
			t.OnlyServes(t.A, relinkWithin)
		})
		t.Do("the uplink returns", t.Net.Uplink.Unblock)
		t.armedWith(t.A)
	}

	t.untilTrue("the last alarm is closed", siteAlarmWithin, func() bool {
		all := t.outageAlarms()
		return strings.Contains(all[len(all)-1], siteIsReachable)
	})
	t.PauseAtMost(began, unnoticedAtMost)
	for _, message := range t.outageAlarms() {
		if !strings.Contains(message, siteIsUnreachable) && !strings.Contains(message, keptServing) {
			t.Failf("the servers kept serving, but an alarm says: %s", message)
		}
	}
}

func siteLosesPower(t *Trial) {
	t.PowerOff(t.A, t.B)
	t.awaitOutageAlarm(siteIsUnreachable)

	t.PowerOn(t.A, t.B)
	t.Armed()
	if closing := t.awaitOutageAlarm(siteIsReachable); strings.Contains(closing, keptServing) {
		t.Failf("the servers had no power, but an alarm says: %s", closing)
	}
}

// witnessUsesDefaultDelay restarts W without the lab's nobody_serves_after.
func (t *Trial) witnessUsesDefaultDelay() {
	path := filepath.Join(t.Dir(), t.W+".yaml")
	settings, err := os.ReadFile(path)
	t.Must(err)
	t.Must(os.WriteFile(path, []byte(strings.Replace(string(settings), "nobody_serves_after: 5s, ", "", 1)), 0o644))

	t.Fault("kill", t.W)
	t.Heal("kill", t.W)
	t.armedWith(t.A)
}

// outageAlarms returns all messages of the kind nobody_serves since the cluster was created.
func (t *Trial) outageAlarms() []string {
	b, err := os.ReadFile(t.alarms)
	t.Must(err)

	return slices.DeleteFunc(slices.Collect(strings.Lines(string(b))), func(line string) bool {
		return !strings.HasPrefix(line, string(alarm.NobodyServes))
	})
}

// awaitOutageAlarm returns the first of outageAlarms that has the text.
func (t *Trial) awaitOutageAlarm(text string) string {
	hasText := func(message string) bool { return strings.Contains(message, text) }
	t.untilTrue("an alarm says "+text, siteAlarmWithin, func() bool {
		return slices.ContainsFunc(t.outageAlarms(), hasText)
	})

	all := t.outageAlarms()
	return all[slices.IndexFunc(all, hasText)]
}
