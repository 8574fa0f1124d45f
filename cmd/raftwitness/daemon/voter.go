package daemon

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"kineshim/enroll/sites"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/process/service"
	"kineshim/internal/record"
	"kineshim/internal/version"
	"kineshim/raftwitness"
	"kineshim/raftwitness/member"
	"kineshim/status/alarm"
	"kineshim/status/members"
)

var errStopped = errors.New("its voter was stopped")

// voter is the witness's part in one cluster. It runs once: a rescan replaces one that has failed.
type voter struct {
	cluster, dir string
	id           member.Identity
	log          *slog.Logger
	started      time.Time
	// node is nil if it could not be started. Check err first.
	node     *raftwitness.Node
	settings *settings.Member
	health   *members.Health
	// alarms has the cluster's channels. hostAlarms has those of the file, if the witness is shared.
	alarms, hostAlarms *alarm.Service
	// usesHostChannels means that both have those of the file, because the cluster's settings have none.
	usesHostChannels atomic.Bool

	// voting is canceled, with the reason, once the node doesn't run.
	voting context.Context
	// stop ends all of the voter's goroutines, and waits for them.
	stop func() error

	name     atomic.Pointer[string]
	observed atomic.Pointer[observation]
}

// err returns why the voter isn't running; nil if it is.
func (v *voter) err() error { return context.Cause(v.voting) }

// record returns the cluster record, which is empty if the voter isn't running.
func (v *voter) record() *record.Record {
	if v.err() != nil {
		return &record.Record{}
	}
	r, _ := v.node.Record()
	return r
}

func (v *voter) site() sites.Site { return sites.Site{Cluster: v.cluster, Name: *v.name.Load()} }

func (v *voter) readName() {
	name, err := sites.ReadName(v.dir)
	if err != nil {
		v.log.Warn("can't read the site's name: set it with raftwitness rename", "error", err)
	}
	v.name.Store(&name)
}

// self returns the witness's name in the voter's cluster. A damaged identity may have none.
func (w *witness) self(v *voter) string { return cmp.Or(v.id.Name, w.cfg.Name) }

// startVoter also returns a voter if it can't vote, so that the witness reports that.
func (w *witness) startVoter(m sites.Membership) *voter {
	voting, endVoting := context.WithCancelCause(context.Background())
	v := &voter{
		cluster: m.Cluster, dir: m.Dir, id: m.Identity, log: w.log.With("cluster", m.Cluster),
		started: time.Now(), voting: voting,
	}
	v.readName()
	v.settings = w.openSettings(v)
	v.alarms, v.hostAlarms = w.newNotifiers(v)

	if err := w.openNode(v, m); err != nil {
		v.log.Error("not voting in this cluster", "as", m.Identity.ServerID, "error", err)
		endVoting(err)
	} else {
		v.log.Info("voting in this cluster",
			"as", m.Identity.ServerID, "listen", w.listener.Addr().String(), "version", version.Version)
	}
	w.configureAlarms(v)

	v.stop = w.group.Go(func(ctx context.Context) error {
		var wg sync.WaitGroup
		defer wg.Wait()
		wg.Go(func() { v.hostAlarms.Run(ctx) })
		if v.node == nil {
			return nil
		}

		wg.Go(func() { v.alarms.Run(voting) })
		wg.Go(func() { v.health.Run(voting, func() health.Report { return w.report(v) }) })
		wg.Go(func() { v.health.WatchRoutes(voting, w.resolver(v)) })

		err := v.node.Run(ctx)
		endVoting(cmp.Or(err, errStopped))
		if ctx.Err() != nil {
			return err
		}
		w.voterFailed(v)
		return nil
	})
	return v
}

func (w *witness) openNode(v *voter, m sites.Membership) error {
	list := members.New(m.Identity)
	v.health = members.NewHealth(list)

	opened := make(chan struct{}) // a server may ask before Open returns
	defer close(opened)

	n, err := m.Open(raftwitness.Config{
		Listener: w.listener, Dial: w.hosts.DialTimeout, Log: v.log, Alarms: v.alarms.Answer, Journal: v.alarms.Journal,
		Hosts: w.hosts, Address: func(name string) string { return w.cfg.Members[name].Raft },
		Settings: v.settings.AnswerAsWitness, Report: func(known string) []byte {
			<-opened
			return members.EncodeReport(w.report(v), m.Identity.Name, known)
		},
	})
	if err != nil {
		return service.ExplainAccess(err, w.cfg.DataDir)
	}

	v.node = n
	list.SetVoter(n)
	return nil
}

// voterFailed ends the process, unless other clusters need it.
func (w *witness) voterFailed(v *voter) {
	if w.shared.Load() {
		v.log.Error("not voting in this cluster", "as", v.id.ServerID, "error", v.err())
		return
	}
	w.group.Fail(fmt.Errorf("cluster %s: %w", v.cluster, v.err()))
}
