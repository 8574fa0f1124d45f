package pgconf

import (
	"context"
	"fmt"
	"os/exec"
	"path/filepath"
	"slices"

	"kineshim/postgres"
	"kineshim/postgres/osuser"
	"kineshim/postgres/statedir"
)

// LogRaised logs the settings that were raised.
func (w *Writer) LogRaised() {
	for _, r := range w.minimums.Raise(w.settings()) {
		if r.Set == "" {
			w.log.Info("raised a setting to the other node's value, as a standby requires", "setting", r.Name, "value", r.To)
			continue
		}
		w.log.Warn(
			"raised a setting above its configured value: a standby can't start with less than its data was written with",
			"setting", r.Name, "configured", r.Set, "value", r.To)
	}
}

// FindRaised returns the settings that PostgreSQL will raise above their configured value. Without
// a data directory there are none.
func FindRaised(ctx context.Context, binDir, dataDir string, settings map[string]string) ([]postgres.Raised, error) {
	if there, err := statedir.Exists(dataDir); err != nil || !there {
		return nil, err
	}
	cmd := exec.CommandContext(ctx, filepath.Join(binDir, "pg_controldata"), "-D", dataDir)
	cmd.Env = []string{"LC_ALL=C"}
	out, err := osuser.AsOwner(cmd, dataDir).Output()
	if err != nil {
		return nil, fmt.Errorf("pg_controldata: %w", err)
	}
	raised := postgres.ParseMinimums(postgres.ControlFields(string(out))).Raise(settings)
	return slices.DeleteFunc(raised, func(r postgres.Raised) bool { return r.Set == "" }), nil
}

// SetMinimums sets the minimums for the next postgresql.conf. The caller holds the operation lock.
func (w *Writer) SetMinimums(m postgres.Minimums) { w.minimums = m }
