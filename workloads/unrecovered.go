package workloads

import (
	"encoding/json"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"kineshim/internal/fsutil"
	"kineshim/workloads/rules"
)

// unrecoveredFile, in Config.RunDir, has the applications that went down with a server, and haven't been
// ready since. Without it, a restart of kineshim would end their outage.
const unrecoveredFile = "workloads-unrecovered"

func (m *Manager) saveUnrecovered(all []rules.Workload) {
	if m.cfg.RunDir == "" {
		return
	}
	content, err := json.Marshal(all)
	if err == nil {
		err = fsutil.Replace(filepath.Join(m.cfg.RunDir, unrecoveredFile), content, 0o600, -1, -1, false)
	}
	if err != nil {
		m.cfg.Log.Warn("can't record which applications are down", "error", err)
	}
}

func (m *Manager) loadUnrecovered() (all []rules.Workload) {
	if m.cfg.RunDir == "" {
		return nil
	}
	content, err := os.ReadFile(filepath.Join(m.cfg.RunDir, unrecoveredFile))
	if err == nil {
		err = json.Unmarshal(content, &all)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.cfg.Log.Warn("can't read which applications were down", "error", err)
	}
	return all
}
