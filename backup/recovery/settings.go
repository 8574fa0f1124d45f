package recovery

import (
	"context"
	"fmt"
	"os"
	"slices"

	"kineshim/internal/config"
	"kineshim/internal/config/settings"
	"kineshim/internal/health/observed"
)

// restoreSettings adds the staged settings with that name to the cluster settings.
func (w *Worker) restoreSettings(ctx context.Context, s stage, name string) error {
	file := name + sectionSuffix
	if !s.has(file) {
		return nil
	}
	w.report(observed.UnfinishedRecovery{Settings: name})

	if err := w.addMissingSections(ctx, s.path(file)); err != nil {
		return fmt.Errorf("can't restore the settings for %s: %w. Correct %s, which is retried every minute, or delete it",
			name, err, s.path(file))
	}
	return s.finish(file)
}

// addMissingSections sets those sections of a file that the cluster doesn't have yet.
func (w *Worker) addMissingSections(ctx context.Context, path string) error {
	text, err := os.ReadFile(path)
	if err != nil || len(text) == 0 {
		return err
	}
	sections, err := config.ParseSections(path, text)
	if err != nil {
		return err
	}

	existing := config.SectionsOf(w.Settings()).Names
	if slices.Contains(existing, config.BackupKeySection) { // the old destination doesn't work with another key
		existing = append(existing, config.BackupSection)
	}

	change := settings.Change{Files: map[string][]byte{}, Restored: true}
	attachFile := func(_, path string) (samePath string, err error) {
		change.Files[path], err = os.ReadFile(path)
		return path, err
	}
	for _, name := range sections.Names {
		if slices.Contains(existing, name) {
			continue
		}
		if err := sections.ReplacePaths(name, attachFile); err != nil {
			return err
		}
		change.YAML = append(change.YAML, sections.Text(name)...)
	}

	if change.YAML == nil {
		return nil
	}
	return w.Change(ctx, change)
}
