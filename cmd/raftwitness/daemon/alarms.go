package daemon

import (
	"context"
	"errors"
	"log/slog"
	"path/filepath"
	"reflect"
	"slices"

	"kineshim/enroll/sites"
	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health"
	"kineshim/internal/health/healthcode"
	"kineshim/internal/record"
	"kineshim/status/alarm"
	"kineshim/status/members"
)

// allAvailable reports whether the datastore of every cluster is known to be available. The witness's
// file has one heartbeat, and a healthy cluster must not hide the outage of another.
func (w *witness) allAvailable() bool {
	all := w.all()
	for _, v := range all {
		if !w.report(v).Available() {
			return false
		}
	}
	return len(all) > 0 // none while the witness starts
}

// newNotifiers creates a voter's notifiers. They must exist before its node, which passes on other
// members' queries. They have no settings yet.
func (w *witness) newNotifiers(v *voter) (cluster, host *alarm.Service) {
	cfg := alarm.Config{
		Self: record.Member{Name: w.self(v), ServerID: v.id.ServerID, Role: record.Witness}, Cluster: v.cluster,
		File: filepath.Join(v.dir, "alarms.json"), Log: v.log,
		Ask:   func() []alarm.Other { return members.AskAlarms(v.node) },
		Fetch: func(from record.Member) ([]byte, error) { return v.node.SideChannel().FetchJournal(from) },
		See:   func() (alarm.View, bool) { return w.alarmView(v), v.err() == nil && v.node.Void() == nil },
		Site: func() string {
			if !w.shared.Load() {
				return ""
			}
			return v.site().Name
		},
		UsesHostChannels: v.usesHostChannels.Load,
	}
	cluster = alarm.NewService(cfg)

	cfg.File = filepath.Join(v.dir, "host-alarms.json")
	cfg.See = func() (alarm.View, bool) { return w.alarmView(v), true }
	return cluster, alarm.NewHostService(cfg)
}

// alarmView returns the state that alarms are based on.
func (w *witness) alarmView(v *voter) alarm.View {
	r := w.report(v)
	if w.diskReporter() != v {
		r = r.Where(func(c health.Condition) bool { return c.Code != healthcode.DiskTrouble })

		// This raises no alarm, but one that was sent for this cluster stays open until the disk is fine.
		own := w.disk.Condition(w.self(v))
		own.Unsupported = own.Status != health.OK
		r = append(r, own)
	}

	others, _, _ := v.health.Others()
	return alarm.View{Report: r, Record: v.record(), Others: others}
}

// diskReporter returns the one voter that sends alarms about the disk, however many there are.
func (w *witness) diskReporter() *voter {
	for _, v := range w.all() {
		if v.err() == nil && v.node.Void() == nil {
			return v
		}
	}
	return nil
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

// usedAlarms returns the distinct alarm settings of the witness's clusters, and the file's unless it
// has exactly one cluster.
func usedAlarms(cfg config.Witness) (all []config.Alarms) {
	clusters, err := sites.Memberships(cfg.DataDir, slog.New(slog.DiscardHandler))
	if err != nil {
		return []config.Alarms{cfg.Alarms}
	}
	if len(clusters) > 1 {
		all = append(all, cfg.Alarms)
	}

	for _, m := range clusters {
		stored, _ := settings.Read(m.Dir) // the service ignores unreadable ones, too
		alarms, _, _ := stored.WitnessAlarms(cfg)
		if !slices.ContainsFunc(all, func(a config.Alarms) bool { return reflect.DeepEqual(a, alarms) }) {
			all = append(all, alarms)
		}
	}
	return all
}
