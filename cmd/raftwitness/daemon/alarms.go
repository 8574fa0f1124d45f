package daemon

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"
	"sync"

	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/health/alarm"
	"kineshim/internal/record"
	"kineshim/node/members"
)

// runAlarms runs the notifiers, and asks the servers for their reports, until ctx is canceled.
func (w *witness) runAlarms(ctx context.Context) {
	var wg sync.WaitGroup
	for _, v := range w.running() {
		wg.Go(func() { v.alarms.Run(ctx) })
		wg.Go(func() { v.health.Run(ctx, func() health.Report { return w.report(v) }) })
		wg.Go(func() { v.health.WatchRoutes(ctx, w.hosts.First) })
	}
	wg.Wait()
}

// allAvailable reports whether the datastore of every cluster is known to be available. The witness's
// file has one heartbeat, and a healthy cluster must not hide the outage of another.
func (w *witness) allAvailable() bool {
	for _, v := range w.voters {
		if !w.report(v).Available() {
			return false
		}
	}
	return true
}

// newNotifier creates a cluster's notifier. It must exist before v's node, which passes it other
// members' queries. It has no settings yet.
func (w *witness) newNotifier(m membership, v *voter) *alarm.Service {
	return alarm.NewService(alarm.Config{
		Self: m.id.Self().Member, Cluster: m.cluster,
		File: filepath.Join(m.dir, "alarms.json"), Log: w.log.With("cluster", m.cluster),
		Ask:   func() []alarm.Other { return members.AskAlarms(v.node) },
		Fetch: func(from record.Member) ([]byte, error) { return v.node.FetchJournal(from) },
		See:   func() (alarm.View, bool) { return w.alarmView(*v) },
	})
}

// alarmView returns the state that alarms are based on; false if the witness is out of the cluster.
func (w *witness) alarmView(v voter) (alarm.View, bool) {
	rec, _ := v.node.Record()
	r := w.report(v)
	if v.cluster != w.running()[0].cluster { // one alarm for the disk, however many clusters there are
		r = r.Where(func(c health.Condition) bool { return c.Code != health.DiskTrouble })
	}
	others, _, _ := v.health.Others()
	return alarm.View{Report: r, Record: rec, Others: others}, v.node.Void() == nil
}

// TryAlarms sends a test message over each channel that one of the clusters uses. It also sends
// heartbeats unconditionally, because it runs outside the service and doesn't know the clusters'
// state.
func TryAlarms(ctx context.Context, cfg config.Witness) (results []alarm.Result, err error) {
	quiet := slog.New(slog.DiscardHandler)
	for _, alarms := range usedAlarms(cfg) {
		some, err := alarm.New(alarm.Config{
			Settings: alarms, Self: record.Member{Name: cfg.Name, Role: record.Witness},
			Heartbeat: alarm.NewHeartbeat(alarms, func() bool { return true }, quiet),
		}).Try(ctx)
		if err != nil && !errors.Is(err, alarm.ErrNotConfigured) {
			return nil, err
		}
		results = append(results, some...)
	}
	if len(results) == 0 {
		return nil, alarm.ErrNotConfigured
	}
	return results, nil
}

// usedAlarms returns the distinct alarm settings of the witness's clusters; the file's if it has
// joined none.
func usedAlarms(cfg config.Witness) (all []config.Alarms) {
	clusters, err := memberships(cfg.DataDir, slog.New(slog.DiscardHandler))
	if err != nil {
		return []config.Alarms{cfg.Alarms}
	}
	for _, m := range clusters {
		stored, _ := settings.Read(m.dir) // the service ignores unreadable ones, too
		alarms, _, _ := stored.WitnessAlarms(cfg)
		if !slices.ContainsFunc(all, func(a config.Alarms) bool { return reflect.DeepEqual(a, alarms) }) {
			all = append(all, alarms)
		}
	}
	return all
}
