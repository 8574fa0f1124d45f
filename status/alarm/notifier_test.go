package alarm

import (
	"context"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/healthtest"
	"kineshim/testkit/testenv"
)

// Whichever members have alarms, each incident is reported once, and resolved once.
func TestNotifier_ReportsEachIncidentOnce(t *testing.T) {
	for _, c := range []struct {
		name, alarms string
		happens      func(*world)
		want         []string
	}{
		{"the primary dies and comes back", "abw", func(w *world) {
			w.kill("a")
			w.pass(10 * time.Minute)
			w.revive("a")
		}, []string{"b failed_over news", "b not_armed wrong", "b not_armed well"}},
		{"the primary reboots within five minutes", "abw", func(w *world) {
			w.kill("a")
			w.pass(3 * time.Minute)
			w.revive("a")
		}, []string{"b failed_over news"}},
		{"the primary's process restarts at once", "abw", func(w *world) {
			w.kill("a")
			w.revive("a")
		}, []string{"a failed_over news"}},
		{"the member that reported a failover returns after one that missed it", "abw", func(w *world) {
			w.kill("a")
			w.pass(20 * time.Second)
			w.kill("b")
			w.revive("a")
			w.pass(20 * time.Second)
			w.revive("b")
		}, []string{"b failed_over news"}},
		{"a member that missed a failover doesn't wait forever", "a", func(w *world) {
			w.kill("a")
			w.pass(20 * time.Second)
			w.kill("b")
			w.revive("a")
			w.pass(3 * time.Minute)
			w.revive("b")
		}, []string{"a nobody_serves wrong", "a failed_over news", "a nobody_serves well"}},
		{"only the dead primary and the witness have alarms", "aw", func(w *world) {
			w.kill("a")
			w.pass(3 * time.Minute)
			w.revive("a")
		}, []string{"w failed_over news"}},
		{"the backup has a problem", "abw", func(w *world) {
			w.observed = []health.Condition{health.Fail(healthcode.BackupBehind, "", nil).Say("behind")}
			w.pass(10 * time.Minute)
			w.observed = nil
		}, []string{"a backup wrong", "a backup well"}},
		{"an operator switches over", "abw", func(w *world) { w.takeOver("b", record.WhyRelieved) }, nil},
		{"both servers die", "abw", func(w *world) {
			w.armed = false
			w.kill("a")
			w.kill("b")
			w.pass(10 * time.Minute)
			w.revive("a")
			w.pass(time.Minute)
			w.revive("b")
		}, []string{"w nobody_serves wrong", "w nobody_serves well"}},
		{"one server after the other dies, and only the witness has alarms", "w", func(w *world) {
			w.kill("b")
			w.pass(10 * time.Minute)
			w.kill("a")
			w.pass(10 * time.Minute)
			w.revive("a")
			w.revive("b")
		}, []string{"w not_armed wrong", "w nobody_serves wrong", "w nobody_serves well", "w not_armed well"}},
		{"the witness dies", "abw", func(w *world) {
			w.kill("w")
			w.pass(time.Hour)
			w.revive("w")
		}, []string{"a not_armed wrong", "a not_armed well"}},
		{"the witness dies, and only the standby has alarms", "b", func(w *world) {
			w.kill("w")
			w.pass(time.Hour)
			w.revive("w")
		}, []string{"b not_armed wrong", "b not_armed well"}},
		{"the standby dies, and only the witness has alarms", "w", func(w *world) {
			w.kill("b")
			w.pass(time.Hour)
			w.revive("b")
		}, []string{"w not_armed wrong", "w not_armed well"}},
		{"the primary lives, but doesn't serve", "w", func(w *world) {
			w.members["a"].serves = false
			w.pass(5 * time.Minute)
			w.members["a"].serves = true
		}, []string{"w nobody_serves wrong", "w nobody_serves well"}},
		{"the first member is offline", "abw", func(w *world) {
			w.members["a"].offline = true
			w.kill("w")
			w.pass(time.Hour)
			w.members["a"].offline = false
			w.pass(time.Hour)
			w.revive("w")
		}, []string{"b not_armed wrong", "a test news", "b not_armed well"}},
		{"the internet is down throughout", "abw", func(w *world) {
			w.offline(true)
			w.armed = false
			w.pass(time.Hour)
			w.armed = true
			w.pass(time.Hour)
			w.offline(false)
		}, []string{"a not_armed news"}},
		{"the switch dies, and with it every connection", "abw", func(w *world) {
			w.offline(true)
			w.isolate(true)
			w.members["a"].serves = false
			w.pass(time.Hour)
			w.isolate(false)
			w.members["a"].serves = true
			w.pass(time.Minute)
			w.offline(false)
		}, []string{"a nobody_serves news"}},
		{"the standby is cut off, with its way out", "abw", func(w *world) {
			w.members["b"].isolated, w.members["b"].offline, w.armed = true, true, false
			w.pass(time.Hour)
			w.members["b"].isolated, w.members["b"].offline, w.armed = false, false, true
		}, []string{"a not_armed wrong", "b test news", "a not_armed well"}},
		{"each has a full disk", "abw", func(w *world) {
			for _, s := range w.members {
				s.disk = true
			}
		}, []string{"a disk wrong", "w disk wrong", "b disk wrong"}},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, c.alarms)
			w.pass(time.Minute)
			c.happens(w)
			w.pass(15 * time.Minute)
			w.expect(c.want...)
			w.pass(30 * time.Minute)
			w.expect()
		})
	}
}

func (w *world) offline(is bool) {
	for _, s := range w.members {
		s.offline = is
	}
}

func (w *world) isolate(is bool) {
	for _, s := range w.members {
		s.isolated = is
	}
}

func TestNotifier_RestartRepeatsNothing(t *testing.T) {
	w := newWorld(t, "abw")
	w.pass(time.Minute)
	w.kill("w")
	w.pass(10 * time.Minute)
	w.expect("a not_armed wrong")
	for range 5 {
		for _, name := range []string{"a", "b"} {
			w.revive(name)
		}
		w.pass(10 * time.Minute)
	}
	w.expect()
	w.revive("w")
	w.pass(10 * time.Minute)
	w.expect("a not_armed well")
}

// A cluster that flaps for hours produces a limited number of messages, which count what they left
// out.
func TestNotifier_RateLimitsFlapping(t *testing.T) {
	testenv.Slow(t, "simulates hours")
	w := newWorld(t, "abw")
	w.pass(time.Minute)
	const hours, anHour = 4, 30
	for i := range hours * anHour {
		w.takeOver([]string{"b", "a"}[i%2], "the primary is silent")
		w.members["w"].disk = i%2 == 0
		w.pass(time.Hour / anHour)
	}
	leftOut, takeovers, disk := 0, 0, 0
	for _, m := range w.messages {
		switch m.Kind {
		case FailedOver:
			takeovers++
			leftOut += m.LeftOut
			if m.LeftOut > 0 && !strings.Contains(m.Text, "more times since the last message") {
				t.Errorf("%d were left out: %s", m.LeftOut, m.Text)
			}
		case Disk:
			disk++
		default:
			t.Errorf("%s", m.Text)
		}
	}
	if most := hours*perHour + perHour; takeovers > hours*failoversPerHour || disk > most ||
		takeovers < hours || disk < hours {
		t.Errorf("%d messages about failovers, %d about a disk: at most %d are allowed", takeovers, disk, most)
	}
	if reported := takeovers + leftOut; reported < (hours-1)*anHour || reported > hours*anHour {
		t.Errorf("the messages report %d failovers; there were %d, "+
			"of which those in the last hour may be sent later", reported, hours*anHour)
	}
}

// Epochs restart in another cluster.
func TestNotifier_ResetsInAnotherCluster(t *testing.T) {
	w := newWorld(t, "abw")
	w.rec.Epoch = 100
	w.pass(time.Minute)
	w.takeOver("b", "the primary is silent")
	w.pass(10 * time.Minute)
	w.expect("a failed_over news")
	w.rec.Epoch, w.rec.History = 1, w.rec.History[:1]
	for _, s := range w.members {
		s.cluster = "another"
		s.start(s.cfg.File)
	}
	w.pass(time.Minute)
	w.takeOver("b", "the primary is silent")
	w.pass(10 * time.Minute)
	w.expect("a failed_over news")
}

// Failovers from before alarms were configured aren't reported.
func TestNotifier_IgnoresOldFailovers(t *testing.T) {
	w := newWorld(t, "")
	w.takeOver("b", "the primary is silent")
	w.now = w.now.Add(time.Hour)
	for _, s := range w.members {
		s.alarms = true
		s.start(s.cfg.File)
	}
	w.pass(time.Hour)
	w.expect()
}

// Only the time during which the problem existed counts.
func TestNotifier_FiresOnlyAfterDelay(t *testing.T) {
	const firingSince, clearSince = true, false
	for _, c := range []struct {
		name  string
		steps []bool // a second each
		want  bool   // an alarm is sent
	}{
		{"short", []bool{firingSince, firingSince, clearSince, clearSince, clearSince, clearSince, clearSince}, false},
		{"long enough", []bool{firingSince, firingSince, firingSince, firingSince}, true},
		{"short, and again soon", []bool{firingSince, firingSince, clearSince, clearSince, firingSince}, false},
		{"flapping", []bool{firingSince, clearSince, firingSince, firingSince, clearSince, firingSince, firingSince}, true},
		{"short, and again later", []bool{firingSince, firingSince, firingSince, clearSince, clearSince,
			clearSince, clearSince, firingSince, firingSince, firingSince}, false},
	} {
		var b alarmState
		b.prepare("c", []string{"mail"}, anyTime)
		var reported []Kind
		for i, is := range c.steps {
			now := anyTime.Add(time.Duration(i) * time.Second)
			var f *Facts
			if is {
				f = &Facts{}
			}
			b.update(Disk, f, map[Kind]time.Duration{Disk: 3 * time.Second}, now)
			soon, _ := b.due("mail", now)
			reported = append(reported, soon...)
		}
		if (len(reported) > 0) != c.want {
			t.Errorf("%s: %v", c.name, reported)
		}
	}
}

// An open incident's texts change constantly, and must not wear out the Pi's SD card.
func TestNotifier_StoresOpenIncidentOnce(t *testing.T) {
	w := newWorld(t, "a")
	a := w.members["a"]
	free := 100
	a.cfg.See = func() (View, bool) {
		free--
		return View{Record: &w.rec, Report: health.Report{healthtest.FullDisk("a").Because(fmt.Sprint(free, " MiB"))}}, true
	}
	w.pass(2 * time.Minute)
	w.expect("a disk wrong")
	before := read(t, a.cfg.File)
	w.pass(10 * time.Minute)
	if after := read(t, a.cfg.File); after != before {
		t.Errorf("written again although nothing was sent:\n%s\n%s", before, after)
	}
}

// A delayed message must still be true when it is sent.
func TestNotifier_HoldsResolutionIfProblemReturns(t *testing.T) {
	for _, c := range []struct {
		name               string
		firingSince, right func(*world)
	}{
		{"not armed again", func(w *world) { w.armed = false }, func(w *world) { w.armed = true }},
		{"outage", func(w *world) { w.members["a"].serves = false }, func(w *world) { w.members["a"].serves = true }},
	} {
		t.Run(c.name, func(t *testing.T) {
			w := newWorld(t, "a")
			w.pass(time.Minute)
			w.armed = false
			w.pass(10 * time.Minute)
			w.expect("a not_armed wrong")
			w.offline(true)
			w.armed = true
			w.pass(3 * time.Minute)
			c.firingSince(w)
			w.offline(false)
			for _, x := range w.members["a"].targets {
				x.retryAt = time.Time{}
			}
			w.pass(20 * time.Second) // too short to fire
			w.expect()
			c.right(w)
			w.pass(10 * time.Minute)
			w.expect("a not_armed well")
		})
	}
}

// A disk alarm's resolution doesn't include the cluster's advice.
func TestNotifier_ResolvedDiskNeedsNoAction(t *testing.T) {
	w := newWorld(t, "a")
	w.members["a"].disk = true
	w.pass(3 * time.Minute)
	w.members["a"].disk, w.armed = false, false
	w.pass(3 * time.Minute)
	w.expect("a disk wrong", "a disk well")
	if m := w.messages[1]; m.Act || !slices.Equal(m.Do, []string{statusCommand}) {
		t.Errorf("%s", m.Text)
	}
}

// Two members that were started together check at the same moments, and each finds the other about
// to send.
func TestNotifier_SimultaneousChecksDoNotLivelock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var reported atomic.Int32
		all := map[string]*Notifier{}
		rec := record.Record{Epoch: 1, Primary: "a", History: []record.Event{{Epoch: 1, Kind: record.Init, Node: "a"}}}
		for name, other := range map[string]string{"a": "b", "b": "a"} {
			all[name] = New(Config{
				Self: record.Member{Name: name, Role: record.Data}, File: filepath.Join(t.TempDir(), name),
				Log: slog.New(slog.DiscardHandler),
				See: func() (View, bool) { return View{Record: &rec, Report: healthtest.Datastore(true, false)}, true },
				Ask: func() []Other {
					time.Sleep(5 * time.Millisecond) // to connect
					answer := all[other].Answer()
					time.Sleep(time.Millisecond)
					return []Other{NewOther(record.Member{Name: other, Role: record.Data}, true, answer)}
				},
			})
			all[name].targets = []*target{{name: "mail", send: func(context.Context, Message) error {
				reported.Add(1)
				return nil
			}}}
		}
		ctx, cancel := context.WithCancel(t.Context())
		var running sync.WaitGroup
		for _, one := range all {
			running.Go(func() { one.Run(ctx) })
		}
		time.Sleep(time.Hour)
		cancel()
		running.Wait()
		if n := reported.Load(); n != 1 {
			t.Errorf("%d messages, want one", n)
		}
	})
}

// A member that reported an incident but can't send its resolution must not suppress the next
// incident.
func TestNotifier_UnsentResolutionDoesNotHideNextIncident(t *testing.T) {
	testenv.Slow(t, "simulates hours")
	w := newWorld(t, "ab")
	w.pass(time.Minute)
	w.kill("w")
	w.pass(10 * time.Minute)
	w.expect("a not_armed wrong")
	w.members["a"].offline = true // its token has expired
	w.revive("w")
	w.pass(3 * time.Hour)
	w.expect("b not_armed well")
	w.kill("w")
	w.pass(3 * time.Hour)
	w.expect("b not_armed wrong")
}

// A member has sent all its messages, and has postponed the next one. Then it hangs.
func TestNotifier_OthersTakeOverFromHungMember(t *testing.T) {
	w := newWorld(t, "ab")
	w.pass(time.Minute)
	for i := range failoversPerHour + 1 {
		w.takeOver([]string{"b", "a"}[i%2], "the primary is silent")
		w.pass(3 * time.Minute)
	}
	w.expect(slices.Repeat([]string{"a failed_over news"}, failoversPerHour)...)
	w.members["a"].cfg.See = func() (View, bool) { return View{}, false }
	w.pass(10 * time.Minute)
	w.expect("b failed_over news")
}
