package monitoring

import (
	"context"
	"log/slog"
	"path/filepath"
	"sync"
	"sync/atomic"

	"kineshim/internal/config"
	"kineshim/internal/health/alarm"
	"kineshim/internal/record"
	"kineshim/node/members"
	"kineshim/raftwitness/member"
)

// Alarms is a data node's notifier. It exists before the voter, which passes it other members'
// queries. It also exists if no alarms are configured, because the witness may have some.
type Alarms struct {
	*alarm.Service
	Health *members.Health
	self   string
	log    *slog.Logger
	node   atomic.Pointer[Node] // nil until Watch is called
}

// NewAlarms creates the notifier and starts nothing.
func NewAlarms(cfg config.Node, id member.Identity, all *members.List, log *slog.Logger) *Alarms {
	a := &Alarms{Health: members.NewHealth(all), self: id.Name, log: log}
	a.Service = alarm.NewService(alarm.Config{
		Settings: cfg.Alarms, Self: id.Self().Member, Cluster: id.ClusterID,
		File: filepath.Join(cfg.DataDir, "alarms.json"), See: a.view, Ask: a.askOthers, Log: log,
		Fetch: func(from record.Member) ([]byte, error) {
			return a.node.Load().Voter.SideChannel().FetchJournal(from)
		},
		Heartbeat: alarm.NewHeartbeat(cfg.Alarms, a.datastoreAvailable, log),
	})
	return a
}

// Watch exchanges reports with the other members, and sends alarms and heartbeats about n, until ctx is canceled.
func (a *Alarms) Watch(ctx context.Context, n *Node) {
	a.node.Store(n)
	var polling sync.WaitGroup
	defer polling.Wait()
	polling.Go(func() { a.Health.Run(ctx, n.Report) })
	a.Run(ctx)
}

// Apply switches to other settings.
func (a *Alarms) Apply(settings config.Alarms) {
	a.Configure(settings, alarm.NewHeartbeat(settings, a.datastoreAvailable, a.log))
}

// datastoreAvailable reports whether this node knows that clients can read and write.
func (a *Alarms) datastoreAvailable() bool {
	v, ok := a.view()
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
	return alarm.View{Report: n.Report(), Record: rec, Others: others}, true
}

// EncodedReport returns the health report for another member; see members.EncodeReport.
func (a *Alarms) EncodedReport(known string) []byte {
	v, ok := a.view()
	if !ok {
		v.Report = a.Health.Report(nil, a.Failures())
	}
	return members.EncodeReport(v.Report, a.self, known)
}
