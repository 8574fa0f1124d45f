package recovery

import (
	"context"
	"encoding/json"
	"log/slog"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	pb "kineshim/proto"
	"kineshim/status/alarm"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
	"kineshim/status/hostreport"
	"kineshim/status/words"
)

// alarmedSite adds the rest of an alarm's way on node2: the daemon's store and collector, the notifier, and a
// command as its channel. It runs in virtual time.
type alarmedSite struct {
	*site
	// stopped means that the unit doesn't run.
	stopped bool

	store      *hostreport.Store
	collector  *collector.Collector
	report     atomic.Pointer[health.Report]
	stopDaemon func()
	// read counts the messages that pass has returned.
	read int
}

func withAlarms(t *testing.T, scenario func(*alarmedSite)) {
	synctest.Test(t, func(t *testing.T) {
		s := &alarmedSite{site: newSite(t, "vault", "wiki")}
		s.check(os.WriteFile(s.dir+"/messages", nil, 0o600))
		s.startDaemon()
		defer func() { s.stopDaemon() }()
		scenario(s)
	})
}

func (s *alarmedSite) startDaemon() {
	s.store, s.collector = hostreport.Open("node2", s.dir), &collector.Collector{Self: "node2"}
	s.collect()

	self := record.Member{Name: "node2", Role: record.Data}
	rec := &record.Record{Epoch: 1, Primary: "node2", Members: []record.Member{self}}
	notifier := alarm.New(alarm.Config{
		Self: self, File: s.dir + "/alarms.json", Log: slog.New(slog.DiscardHandler),
		Settings: config.Alarms{Command: []string{"/bin/sh", "-c", `/bin/cat >>"$0"`, s.dir + "/messages"}},
		See:      func() (alarm.View, bool) { return alarm.View{Record: rec, Report: *s.report.Load()}, true },
		Ask:      func() []alarm.Other { return nil },
	})

	ctx, cancel := context.WithCancel(s.t.Context())
	var running sync.WaitGroup
	running.Go(func() { notifier.Run(ctx) })
	s.stopDaemon = func() {
		cancel()
		running.Wait()
	}
}

// collect lets all other checks pass, so that any message is about the recovery.
func (s *alarmedSite) collect() {
	own := health.Report(s.store.Conditions()).Where(func(c health.Condition) bool {
		return c.Code == healthcode.VolumeRecoveryUnready || c.Code == healthcode.VolumeRecoveryLapsed
	})
	members := []collector.Member{{Name: "node2", Server: true, Primary: true}}
	s.report.Store(new(s.collector.Collect(time.Now(), append(own, healthtest.Passed("node2")...), members)))
}

func (s *alarmedSite) restartDaemon() {
	s.stopDaemon()
	s.startDaemon()
}

func (s *alarmedSite) reboot() {
	s.check(os.RemoveAll(s.lapseFile()))
	s.restartDaemon()
}

// pass lets minutes pass, each with a scheduled run, and returns the new messages.
func (s *alarmedSite) pass(minutes int) []alarm.Message {
	for range minutes {
		for _, one := range s.tenants {
			if one.trouble != failingJob && one.trouble != hangingJob && s.silent == 0 {
				one.backedUp = time.Now()
			}
		}

		if !s.stopped {
			all, _ := s.watch()
			_, err := s.store.Submit(s.t.Context(), &pb.SubmitConditionsRequest{
				Conditions: pb.Conditions(words.Say(all).Sanitized()), ValidMs: (5 * time.Minute).Milliseconds(),
			})
			s.check(err)
		}

		s.collect()
		if report := *s.report.Load(); !report.Healthy() {
			s.t.Fatalf("the status is unhealthy: %v, %v", report.Problems().Keys(),
				report.Where(health.Condition.IsDoubtful).Keys())
		}
		time.Sleep(time.Minute)
		synctest.Wait()
	}

	all := s.messages()
	unread := all[s.read:]
	s.read = len(all)
	return unread
}

func (s *alarmedSite) messages() (all []alarm.Message) {
	content, err := os.ReadFile(s.dir + "/messages")
	s.check(err)
	for decoder := json.NewDecoder(strings.NewReader(string(content))); decoder.More(); {
		var m alarm.Message
		s.check(decoder.Decode(&m))
		all = append(all, m)
	}
	return all
}

// expect passes minutes, and requires one message for each text.
func (s *alarmedSite) expect(minutes int, texts ...string) {
	s.t.Helper()
	got := s.pass(minutes)
	if !slices.EqualFunc(got, texts, func(m alarm.Message, text string) bool { return strings.Contains(m.Text, text) }) {
		s.t.Fatalf("got the messages %+v, want %q", got, texts)
	}
}

const resolvedText = "Resolved: the automatic recovery"

func TestLapse_IsSentAfterAnHour(t *testing.T) {
	withAlarms(t, func(s *alarmedSite) {
		s.tenants[1].trouble = missingImage
		s.expect(30)
		s.restartDaemon()
		s.expect(30)
		s.expect(1, "why: shop/wiki: node2 lacks the image web:2: sudo shimctl images pull")

		s.reboot()
		s.expect(65)
		s.tenants[1].trouble = noTrouble
		s.expect(1, resolvedText)

		if _, err := os.Stat(s.lapseFile()); err == nil {
			t.Error("the file outlasts the obstacles")
		}
	})
}

func TestLapse_IsSentForAForecastThatKeepsFailing(t *testing.T) {
	withAlarms(t, func(s *alarmedSite) {
		s.unreadable = true
		s.expect(60)
		s.expect(1, "list pods: forbidden")
	})
}

func TestLapse_IsSentForTheKubeletsThreshold(t *testing.T) {
	withAlarms(t, func(s *alarmedSite) {
		s.tenants, s.gcPercent = s.tenants[:1], 1
		s.expect(61, "its kubelet may delete the image")
	})
}

func TestLapse_IsSentAtOnceIfItCannotBeTimed(t *testing.T) {
	withAlarms(t, func(s *alarmedSite) {
		s.check(os.WriteFile(s.dir+"/run", nil, 0o600))
		s.expect(1)
		s.tenants[0].trouble = newClaim
		s.expect(1, "shop/vault-cache needs the annotation")
	})
}

func TestLapse_IsSentForAHangingBackupOnlyWithoutItsOwnAlarm(t *testing.T) {
	withAlarms(t, func(s *alarmedSite) {
		s.tenants, s.backupsAreOld = s.tenants[:1], true
		s.tenants[0].trouble = hangingJob
		s.expect(90)

		s.backupsAreOld = false
		s.expect(61, "would lose more than 15m")
	})
}

func TestLapse_IsNotSentWithAnExcuse(t *testing.T) {
	for name, inject := range map[string]func(*alarmedSite, *tenant){
		"proof":              func(_ *alarmedSite, one *tenant) { one.writesNFS = true },
		"a failing backup":   func(_ *alarmedSite, one *tenant) { one.trouble, one.backedUp = failingJob, time.Time{} },
		"a pause":            func(s *alarmedSite, _ *tenant) { s.paused = true },
		"maintenance here":   func(s *alarmedSite, _ *tenant) { s.maintenance = "node2" },
		"maintenance there":  func(s *alarmedSite, _ *tenant) { s.maintenance = "node1" },
		"a server that died": func(s *alarmedSite, one *tenant) { s.silent, one.trouble = time.Hour, missingImage },
	} {
		t.Run(name, func(t *testing.T) {
			withAlarms(t, func(s *alarmedSite) {
				s.tenants = s.tenants[:1]
				inject(s, s.tenants[0])
				s.expect(65)

				if !s.report.Load().Get(healthcode.VolumeRecoveryUnready, "node2").Fails() {
					t.Error("the forecast has no obstacle")
				}
			})
		})
	}
}
