package daemon

import (
	"context"
	"log/slog"
	"reflect"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/reload"
	"kineshim/internal/config/settings"
	"kineshim/status/alarm"
)

// File is a witness's configuration file.
type File struct {
	Path string
	// Config is its content at the start. Load reads it again, and validates it like --check.
	Config config.Witness
	Load   func(context.Context) (config.Witness, configcheck.Problems, error)
	// LogLevel is the level of the witness's logger.
	LogLevel slog.LevelVar
}

// openConfig registers the parts that change in place.
func (w *witness) openConfig(file *File) {
	w.config = reload.New(file.Config, reload.Options[config.Witness]{
		Validate: func(cfg config.Witness) error { return cfg.Validate() }, Rescan: w.rescan, Log: w.log,
		Load: func(ctx context.Context) (cfg config.Witness, warnings []string, err error) {
			cfg, all, err := file.Load(ctx)
			if err != nil {
				return cfg, nil, err
			}
			all = append(all, configcheck.NewListeners(new(w.config.Current()).Listeners(), cfg.Listeners())...)
			err = all.Report(file.Path, func(w string) { warnings = append(warnings, w) })
			return cfg, warnings, err
		},
	})
	w.config.Add(reload.Part[config.Witness]{
		Keys: []string{"log.level", "alarms"},
		Apply: func(_ context.Context, cfg config.Witness) error {
			file.LogLevel.Set(cfg.Log.SlogLevel())
			w.configureAlarms(w.all()...)
			return nil
		},
	})
}

// openSettings opens a cluster's settings. Like the notifier, they must exist before the voter.
func (w *witness) openSettings(v *voter) *settings.Member {
	store := settings.Open(v.dir, v.cluster, v.log)
	return &settings.Member{
		Store: store, Apply: func(context.Context) { w.configureAlarms(v) },
		// A shared witness keeps the channels of its file, whatever a cluster sets.
		FileHasAlarms: func() bool { return !w.shared.Load() && settings.Overridable(w.config.File().Alarms) },
		Warnings: func() (_ []string, restartSuffices bool) {
			_, _, unfit := store.Snapshot().WitnessAlarms(w.config.Current())
			return append(unfit.Warnings(), w.config.Warnings()...), false // a rolling restart leaves out the witness
		},
	}
}

// configureAlarms gives each notifier its cluster's alarms, or else those of the file.
func (w *witness) configureAlarms(voters ...*voter) {
	w.alarmsMu.Lock()
	defer w.alarmsMu.Unlock()
	file := w.config.Current()
	if !reflect.DeepEqual(w.fileAlarms, file.Alarms) {
		w.fileAlarms, w.heartbeat = file.Alarms, alarm.NewHeartbeat(file.Alarms, w.allAvailable, w.log)
	}

	var host config.Alarms
	if w.shared.Load() {
		host = file.Alarms
	}

	for _, v := range voters {
		alarms, fromCluster, _ := v.settings.Store.Snapshot().WitnessAlarms(file)
		heartbeat := w.heartbeat
		if fromCluster {
			available := func() bool { return w.report(v).Available() }
			heartbeat = alarm.NewHeartbeat(alarms, available, v.log)
		}
		v.usesHostChannels.Store(w.shared.Load() && !fromCluster)
		v.alarms.Configure(alarms, heartbeat)
		v.hostAlarms.ConfigureHost(host, alarms)
	}
}
