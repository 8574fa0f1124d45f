package alarm

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/collector"
	"kineshim/status/healthtest"
)

// world is a cluster of three real notifiers on a simulated clock, without a network.
type world struct {
	t   *testing.T
	now time.Time
	rec record.Record
	// members, by name. armed is what the data nodes report while the datastore is available.
	members map[string]*simulated
	armed   bool
	// remote means that the witness is outside the site.
	remote bool
	// observed are further conditions, as both data nodes see them. They replace those of a healthy cluster.
	observed []health.Condition
	// got are the messages, such as "a not_armed wrong".
	got      []string
	messages []Message
}

type simulated struct {
	*Notifier
	world     *world
	self      record.Member
	cluster   string
	alarms    bool
	settings  config.Alarms // only their delays apply
	dead      bool
	disk      bool // its disk is full
	isolated  bool // it reaches no other member
	silent    bool // it has stopped answering, and no report shows that yet
	offline   bool // its messages don't get out
	serves    bool
	data      []health.Condition // of its own copy
	collector *collector.Collector
	others    []Other
	// reported is its report at reportedAt.
	reported   health.Report
	reportedAt time.Time
}

var anyTime = time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)

// newWorld creates an armed cluster with a as the primary. alarms are the members that have some.
func newWorld(t *testing.T, alarms string) *world {
	w := &world{t: t, now: anyTime, armed: true, members: map[string]*simulated{}}
	w.rec = record.Record{Epoch: 1, Primary: "a", History: []record.Event{{Epoch: 1, Kind: record.Init, Node: "a"},
		{Epoch: 1, Kind: record.Pair, Node: "b"}}}
	for _, name := range []string{"a", "b", "w"} {
		m := record.Member{Name: name, Role: record.Data}
		if name == "w" {
			m.Role = record.Witness
		}
		w.rec.Members = append(w.rec.Members, m)
		w.members[name] = &simulated{world: w, self: m, alarms: strings.Contains(alarms, name), serves: name == "a"}
		w.members[name].start(filepath.Join(t.TempDir(), name))
	}
	return w
}

// start starts the member's process, with what it has on disk.
func (s *simulated) start(file string) {
	s.Notifier = New(Config{Self: s.self, Cluster: s.cluster, File: file, See: s.update, Ask: s.ask,
		Fetch: s.fetch, Settings: s.settings, Log: slog.New(slog.DiscardHandler)})
	s.collector = &collector.Collector{Self: s.self.Name}
	if s.alarms {
		s.targets = []*target{{name: "mail", send: s.deliver}}
	}
	s.others = nil
	s.journal.load(s.cluster, s.world.now)
	s.load(s.world.now)
}

func (s *simulated) fetch(from record.Member) ([]byte, error) {
	encoded, _ := s.world.members[from.Name].journal.export()
	return encoded, nil
}

func (s *simulated) deliver(_ context.Context, m Message) error {
	if s.offline {
		return errors.New("no network")
	}
	s.world.got = append(s.world.got, fmt.Sprintf("%s %s %s", m.Node, m.Kind, m.State))
	s.world.messages = append(s.world.messages, m)
	return nil
}

func (s *simulated) reaches(o *simulated) bool {
	return !o.dead && !o.isolated && !s.isolated
}

func (s *simulated) ask() (all []Other) {
	for _, name := range []string{"a", "b", "w"} {
		if o := s.world.members[name]; o != s {
			var answer []byte
			if s.reaches(o) {
				answer = o.Answer()
			}
			all = append(all, NewOther(o.self, s.reaches(o) && !o.silent, answer))
		}
	}
	return all
}

func (s *simulated) update() (View, bool) {
	rec := s.world.rec.Clone()
	return View{Record: &rec, Report: s.report(), Others: s.others}, true
}

// report is what the member observes. The witness gets the rest from the servers.
func (s *simulated) report() health.Report {
	if !s.reportedAt.Equal(s.world.now) {
		s.reported, s.reportedAt = s.collect(), s.world.now
	}
	return s.reported
}

func (s *simulated) collect() health.Report {
	w, name := s.world, s.self.Name
	own, members := slices.Clone(s.data), []collector.Member{}
	if s.disk {
		own = append(own, healthtest.FullDisk(name))
	}
	own = append(own, health.Pass(healthcode.DiskTrouble, name))
	serving, alone := false, true
	for _, other := range w.rec.Members {
		o := w.members[other.Name]
		m := collector.Member{Name: other.Name, Server: other.Role == record.Data, Primary: other.Name == w.rec.Primary}
		if m.Answered = o != s && s.reaches(o); m.Answered && s.self.Role == record.Witness {
			m.Report, alone = o.report(), false
		}
		serving = serving || o.serves && !o.dead && (o == s || s.reaches(o))
		if o != s && s.reaches(o) && o.disk {
			own = append(own, healthtest.FullDisk(other.Name))
		} else if o != s && !s.reaches(o) {
			own = append(own, health.Unsure(healthcode.DiskTrouble, other.Name, nil))
		}
		if members = append(members, m); o != s && !m.Answered {
			own = append(own, healthtest.Unreachable(other.Name, m.Server).Wait("wait: it may return", "", ""))
		}
	}
	if s.self.Role == record.Data || alone {
		datastore := health.Pass(health.DatastoreUnavailable, "")
		if !serving {
			datastore = health.Fail(health.DatastoreUnavailable, "", nil).Say("unavailable").Do("look")
		}
		if w.remote && s.self.Role == record.Witness {
			datastore = healthtest.UnreachableSite(name)
		}
		own = append(own, datastore, healthtest.Failover(w.armed && serving).Wait("wait: a moment", "", ""))
	}
	if s.self.Role == record.Data {
		own = slices.Concat(w.observed, own, healthy)
	}
	return s.collector.Collect(w.now, own, members)
}

// healthy has a passed check for each subject.
var healthy = healthtest.Passed("a", "b", "w")

// pass lets time pass, in which all members check every ten seconds, in turn.
func (w *world) pass(d time.Duration) {
	for _, s := range w.members {
		s.reportedAt = time.Time{}
	}
	for end := w.now.Add(d); w.now.Before(end); w.now = w.now.Add(10 * time.Second) {
		for i, name := range []string{"a", "w", "b"} {
			s := w.members[name]
			if s.dead {
				continue
			}
			s.others = s.ask()
			if len(s.targets) > 0 {
				s.step(w.t.Context(), w.now.Add(time.Duration(i)*time.Second))
			} else {
				s.record(w.now)
			}
			s.journal.save()
		}
	}
}

// kill stops a member. If it was the primary of an armed cluster, the other data node takes over.
func (w *world) kill(name string) {
	w.members[name].dead = true
	if armed := w.armed; armed && w.rec.Primary == name {
		other := map[string]string{"a": "b", "b": "a"}[name]
		w.takeOver(other, "the primary is silent")
	}
	w.armed = false
}

func (w *world) takeOver(node, why string) {
	w.rec.Epoch++
	w.rec.Primary = node
	w.rec.History = append(w.rec.History, record.Event{AtUnixMilli: w.now.UnixMilli(), Epoch: w.rec.Epoch,
		Kind: record.Promote, Node: node, Why: why})
	for name, s := range w.members {
		s.serves = name == node
	}
}

// revive starts a member again. It has forgotten what is in memory only.
func (w *world) revive(name string) {
	s := w.members[name]
	s.dead = false
	s.start(s.cfg.File)
	w.armed = !slices.ContainsFunc([]string{"a", "b", "w"}, func(n string) bool { return w.members[n].dead })
}

func (w *world) expect(want ...string) {
	w.t.Helper()
	if !slices.Equal(w.got, want) {
		w.t.Errorf("got  %q\nwant %q", w.got, want)
	}
	w.got = nil
}
