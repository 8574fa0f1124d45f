package daemon

import (
	"context"
	"log/slog"
	"reflect"

	"kineshim/internal/config"
	"kineshim/internal/config/configcheck"
	"kineshim/internal/config/reload"
	"kineshim/internal/config/settings"
	"kineshim/internal/health/alarm"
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
		Validate: func(cfg config.Witness) error { return cfg.Validate() }, Log: w.log,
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
		Apply: func(ctx context.Context, cfg config.Witness) error {
			file.LogLevel.Set(cfg.Log.SlogLevel())
			w.configureAlarms(ctx)
			return nil
		},
	})
}

// openSettings opens a cluster's settings. Like the notifier, they must exist before the voter.
func (w *witness) openSettings(m membership, log *slog.Logger) *settings.Member {
	store := settings.Open(m.dir, m.cluster, log)
	return &settings.Member{
		Store: store, Apply: w.configureAlarms,
		FileHasAlarms: func() bool { return settings.Overridable(w.config.File().Alarms) },
		Warnings: func() []string {
			_, _, unfit := store.Snapshot().WitnessAlarms(w.config.Current())
			return append(unfit.Warnings(), w.config.Warnings()...)
		},
	}
}

// startAlarms sends alarms about each cluster in which this witness votes.
func (w *witness) startAlarms(ctx context.Context) (stop func() error, err error) {
	w.alarmsMu.Lock()
	w.notified = w.running()
	w.alarmsMu.Unlock()
	w.configureAlarms(ctx)
	return w.group.Worker(w.runAlarms)(ctx)
}

// configureAlarms gives each notifier its cluster's alarms, or else those of the file.
func (w *witness) configureAlarms(context.Context) {
	w.alarmsMu.Lock()
	defer w.alarmsMu.Unlock()
	file := w.config.Current()
	if !reflect.DeepEqual(w.fileAlarms, file.Alarms) {
		w.fileAlarms, w.heartbeat = file.Alarms, alarm.NewHeartbeat(file.Alarms, w.allAvailable, w.log)
	}
	for _, v := range w.notified {
		alarms, fromCluster, _ := v.settings.Store.Snapshot().WitnessAlarms(file)
		heartbeat := w.heartbeat
		if fromCluster {
			available := func() bool { return w.report(v).Available() }
			heartbeat = alarm.NewHeartbeat(alarms, available, w.log.With("cluster", v.cluster))
		}
		v.alarms.Configure(alarms, heartbeat)
	}
}
