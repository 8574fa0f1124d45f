package monitoring

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/internal/config"
	"kineshim/internal/health"
	"kineshim/internal/process/optional"
	"kineshim/internal/record"
	"kineshim/raftwitness/member"
	"kineshim/status/alarm"
	"kineshim/status/incident"
	"kineshim/status/members"
)

// Alarms is a data node's notifier. It exists before the voter, which passes it other members'
// queries. It also exists if no alarms are configured, because the witness may have some.
//
// The notifier is an optional part. The exchange of health reports isn't, so that another member can
// send the alarm when the notifier is left out.
type Alarms struct {
	Health *members.Health
	// Service must only be called through the part.
	Service *alarm.Service
	part    *optional.Part
	self    string
	log     *slog.Logger
	node    atomic.Pointer[Node] // nil until ExchangeReports is called
	events  incident.Events

	mu sync.Mutex // guards settings, and keeps their changes in order
	// settings are the latest ones. Service lacks them while it is left out.
	settings config.Alarms
}

// NewAlarms creates the notifier and starts nothing.
func NewAlarms(cfg config.Node, id member.Identity, all *members.List, part *optional.Part, log *slog.Logger) *Alarms {
	a := &Alarms{Health: members.NewHealth(all), part: part, self: id.Name, log: log}
	a.Service = alarm.NewService(alarm.Config{
		Self: id.Self().Member, Cluster: id.ClusterID,
		File: filepath.Join(cfg.DataDir, "alarms.json"), See: a.notifierView, Ask: a.askOthers, Log: log,
		Fetch: func(from record.Member) ([]byte, error) {
			return a.node.Load().Voter.SideChannel().FetchJournal(from)
		},
	})
	a.Apply(cfg.Alarms)
	return a
}

// ExchangeReports exchanges reports about n with the other members, until ctx is canceled.
func (a *Alarms) ExchangeReports(ctx context.Context, n *Node) {
	a.node.Store(n)
	a.Health.Run(ctx, n.Report)
}

// Notify sends alarms and heartbeats until ctx is canceled. It is the part's main function.
func (a *Alarms) Notify(ctx context.Context) {
	a.mu.Lock()
	a.configure()
	a.mu.Unlock()

	a.Service.Run(ctx)
}

// Apply switches to other settings.
func (a *Alarms) Apply(settings config.Alarms) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.settings = settings
	a.part.Do(a.configure)
}

// configure passes the settings to the notifier. The caller holds mu.
func (a *Alarms) configure() {
	a.Service.Configure(a.settings, alarm.NewHeartbeat(a.settings, a.datastoreAvailable, a.log))
}

// Answer returns the encoded response to another member's alarm query.
func (a *Alarms) Answer() (answer []byte) {
	if a.part.Do(func() { answer = a.Service.Answer() }) {
		return answer
	}

	v, _ := a.view()
	return alarm.AnswerWithoutNotifier(a.self, v.Report)
}

// Journal returns this member's encoded journal, for the other members.
func (a *Alarms) Journal() []byte { return optional.Get(a.part, a.Service.Journal) }

// RecordEvent adds an action of this server to the history. It doesn't block.
func (a *Alarms) RecordEvent(code health.Code, summary string) {
	a.events.Add(code, a.self, summary, time.Now())
}

// RecordEngineRestart is kineshim.Options.Restarting.
func (a *Alarms) RecordEngineRestart(failure string) {
	summary := "kineshim restarted the datastore's engine on " + a.self
	if failure != "" {
		summary += ": " + failure
	}
	a.RecordEvent(incident.EngineRestarted, summary)
}

func (a *Alarms) faults() incident.Log { return optional.Get(a.part, a.Service.Faults) }

func (a *Alarms) failures() []alarm.Failure { return optional.Get(a.part, a.Service.Failures) }

func (a *Alarms) channelKinds(others []alarm.Other) map[string][]string {
	return optional.Get(a.part, func() map[string][]string { return a.Service.ChannelKinds(others) })
}

// notifierView is view for the notifier, which isn't to blame for a panic in the health report.
func (a *Alarms) notifierView() (v alarm.View, ok bool) {
	a.part.Outside(func() { v, ok = a.view() })
	return v, ok
}

// datastoreAvailable reports whether this node knows that clients can read and write.
func (a *Alarms) datastoreAvailable() bool {
	v, ok := a.notifierView()
	return ok && v.Report.Available()
}

func (a *Alarms) askOthers() []alarm.Other {
	if n := a.node.Load(); n != nil {
		return members.AskAlarms(n.Voter)
	}
	return nil
}

// view returns the state that alarms are based on; false while the node starts or stops.
func (a *Alarms) view() (alarm.View, bool) {
	n := a.node.Load()
	if n == nil || n.Stopping() {
		return alarm.View{}, false
	}
	rec, _ := n.Voter.Record()
	others, _, _ := a.Health.Others()
	return alarm.View{Report: n.Report(), Record: rec, Others: others, Events: a.events.Latest()}, true
}

// EncodedReport returns the health report for another member; see members.EncodeReport.
func (a *Alarms) EncodedReport(known string) []byte {
	v, ok := a.view()
	if !ok {
		v.Report = a.Health.Report(nil, a.failures())
	}
	return members.EncodeReport(v.Report, a.self, known)
}
