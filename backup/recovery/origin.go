package recovery

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"kineshim/backup/archive"
	"kineshim/backup/catalog"
	"kineshim/internal/config"
	"kineshim/internal/timers"
)

// storeOrigin records in the destination which backup this cluster continues.
func (w *Worker) storeOrigin(ctx context.Context, s stage) error {
	file := originStep + sectionSuffix
	if !s.has(file) {
		return nil
	}

	history, err := w.awaitHistory(ctx)
	if err != nil {
		return err
	}
	if err := w.putOrigin(ctx, history, s.path(file)); err != nil {
		return fmt.Errorf("can't record in %s which backup this cluster continues: %w. If that place is gone, delete %s",
			w.plan.From, err, s.path(file))
	}
	return s.finish(file)
}

// awaitHistory returns the cluster's history, which is unknown while the engine loads restored keys.
func (w *Worker) awaitHistory(ctx context.Context) (catalog.History, error) {
	ctx, cancel := context.WithTimeout(ctx, loadTimeout)
	defer cancel()

	for {
		if history, loaded := w.History(); loaded {
			return history, nil
		}
		if !timers.Sleep(ctx, pollEvery) {
			return "", errors.New("the restored keys aren't loaded yet")
		}
	}
}

// putOrigin uploads the origin to the destination that the settings file describes.
func (w *Worker) putOrigin(ctx context.Context, history catalog.History, settingsPath string) error {
	text, err := os.ReadFile(settingsPath)
	if err != nil {
		return err
	}
	sections, err := config.ParseSections(settingsPath, text)
	if err != nil {
		return err
	}

	cfg := sections.Override(config.Node{})
	destination, err := archive.FromConfig(ctx, cfg.Backup, cfg.BackupKeyFile, w.DataDir)
	if err != nil {
		return err
	}
	defer destination.Store.Close()

	origin := w.plan.Origin
	origin.History = history
	noContent := func(io.Writer) error { return nil } // the object's name says everything
	_, err = destination.Put(ctx, origin, "", noContent)
	return err
}
